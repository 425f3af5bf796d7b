package definitions

import (
	"context"
	"strings"

	"github.com/tierq/tierq/node/api"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
)

// GrantsOf returns the grants of a client's token. A host that does not tell sets no limit here, and still refuses
// each call that the token may not make.
func GrantsOf(ctx context.Context, c *client.Client) api.Grants {
	res, _ := c.Overview(ctx, &tierqv1.OverviewRequest{})
	return api.Grants(strings.Join(res.GetCaller().GetGrants(), ","))
}

// reads reports whether the caller may list a queue's groups and schedules.
func (s *survey) reads(queue string) bool { return s.grants.Allow(api.RoleConsume, queue) }

// checkGrants refuses the queues of which the caller can make no plan. A hidden queue would look like a missing one.
func (t *tenantPlanner) checkGrants() (ok bool) {
	ok = true
	for _, q := range t.spec.Queues {
		if !t.fleet.reads(q.Name) {
			t.refuse(q.key, "queue %s takes a token with the grant admin:%[1]s: use one, or remove the queue", q.Name)
			ok = false
		}
	}
	return ok
}
