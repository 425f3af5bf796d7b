//go:build linux

package drill

import (
	"github.com/stretchr/testify/require"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/test/internal/rig"
)

// drillTrail is RB-22: the hosts require a trail whose tenant and queue nobody has created.
func drillTrail(d *drilling) {
	f, operator := rig.StartWithTokens(d.t, 2, "trail: {tenant: ops, queue: trail, required: true}\n")
	d.use(f)
	d.set("TIERQ_TOKEN", rig.OperatorToken)
	d.set("TENANT", "ops")
	d.set("QUEUE", "ops/trail")
	admin := f.Client(client.Options{Token: f.NewToken(operator, &tierqv1.Token{Roles: []string{"admin"}})})
	d.do("look")
	d.do("create")
	require.Contains(d.t, d.do("over"), "CreateToken", "the act from before the queue")
	_, err := admin.CreateQueue(d.t.Context(), &tierqv1.CreateQueueRequest{Name: "q"})
	require.NoError(d.t, err)
}
