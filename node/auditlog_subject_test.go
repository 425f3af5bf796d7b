package node

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/fleettest"
	"github.com/tierq/tierq/node/api"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
)

func TestTrailNamesTenantAndQueue(t *testing.T) { fleettest.Run(t, testTrailNamesTenantAndQueue) }

func testTrailNamesTenantAndQueue(t *testing.T) {
	want := wantTokens(t)
	s := sqsFleet(t, func(c *Config) {
		want(c)
		c.Trail = TrailConfig{Tenant: "default", Queue: "trail", Create: true}
	})
	s.ctx = inTenant(t, s.ctx, s.d.Nodes)
	web := s.bearer(&tierqv1.Token{Name: "web", Roles: []string{"produce"}})
	admin := s.bearer(&tierqv1.Token{Name: "admin", Roles: []string{"admin"}})
	operator := admin
	operator.token = operatorToken
	admin.must("CreateQueue", members{"name": "q"})
	q, _ := s.d.Nodes[0].member.FreshView(s.ctx).Queue(testTenant, "q")

	web.rpc("Browse", members{"queue": "q"})
	web.post("/v1/queues/q/receive", "application/json", nil)
	for range 50 {
		web.rpc("ListHosts", nil)
	}
	web.rpc("DeleteQueue", members{"name": "q"})
	web.rpc("CreateToken", members{"token": members{"tenant": "other"}})
	web.try("PurgeQueue", members{"QueueUrl": "q"})
	elsewhere := newClient(t, s.d, client.Options{Token: admin.token, Tenant: "other"})
	require.Error(t, elsewhere.DeleteQueue(s.ctx, "theirs"))
	operator.rpc("RebuildReplica", members{"shard": q.Shards[0], "host": 99})
	operator.rpc("DrainHost", members{"host": 99})
	operator.must("RevokeToken", members{"id": fmt.Sprint(web.id)})

	require.EventuallyWithT(t, func(t *assert.CollectT) {
		records, _ := operator.trail()
		var got []string
		var probes uint64
		for _, r := range records {
			if r.Call == "ListHosts" {
				probes += 1 + r.Skipped
			} else if r.Kind != api.TrailIntent {
				got = append(got, fmt.Sprintf("%s %s %s/%s", r.Caller.TokenName, r.Call, r.Tenant, r.Queue))
			}
		}
		require.Subset(t, got, []string{
			"web Browse " + testTenant + "/q", "web Receive " + testTenant + "/q",
			"web DeleteQueue " + testTenant + "/q", "web CreateToken other/", "web sqs:PurgeQueue " + testTenant + "/q",
			"admin DeleteQueue other/theirs", " RebuildReplica " + testTenant + "/q", " DrainHost /",
			" RevokeToken " + testTenant + "/",
		})
		require.EqualValues(t, 50, probes, "the count needs no later refusal")
	}, time.Minute, 500*time.Millisecond)
}
