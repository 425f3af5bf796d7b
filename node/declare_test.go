package node

import (
	"fmt"
	"sync"
	"testing"

	"connectrpc.com/connect"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/fleettest"
	"github.com/tierq/tierq/node/api"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
)

// The Go client's tests cover the rules, which hosts share with it. This test covers their use by a host.
func TestDeclareService(t *testing.T) { fleettest.Run(t, testDeclareService) }

func testDeclareService(t *testing.T) {
	s := sqsFleet(t, wantTokens(t))
	s.ctx = inTenant(t, s.ctx, s.d.Nodes)
	s.c = s.client(client.Options{Token: operatorToken})
	s.run("instances at once", testDeclarationsAtOnce)
	s.run("changes", testDeclarationsChange)
	s.run("refusals", testDeclarationsAreRefused)
}

func testDeclarationsAtOnce(s sqsClient) {
	b := s.granted("admin:*")
	for _, lease := range []int{7000, 9000} {
		var instances sync.WaitGroup
		for i := range 6 {
			b := b
			b.node = i % 2
			instances.Go(func() {
				assert.Equal(s, "200 {}", b.rpc("EnsureQueue",
					members{"name": "q", "partitions": 2, "options": members{"max_messages": lease}}))
				assert.Equal(s, "200 {}", b.rpc("EnsureGroup",
					members{"queue": "q", "config": members{"lease_ms": lease}}))
				assert.Equal(s, "200 {}", b.rpc("EnsureSchedule",
					members{"queue": "q", "name": "s", "spec": members{"cron": "@yearly", "ttl_ms": lease}}))
			})
		}
		instances.Wait()
		q, err := s.c.DescribeQueue(s.ctx, "q")
		require.NoError(s, err)
		require.EqualValues(s, lease, q.Options.MaxMessages)
		groups, err := s.c.ListGroups(s.ctx, "q")
		require.NoError(s, err)
		require.Len(s, groups[0].Partitions, 2)
		for _, g := range groups[0].Partitions {
			require.Equal(s, []any{api.DefaultGroup, uint64(lease)}, []any{g.Name, g.Config.LeaseMs})
		}
		require.Contains(s, b.must("ListSchedules", members{"queue": "q"}), fmt.Sprintf(`"%d"`, lease))
	}
}

func testDeclarationsChange(s sqsClient) {
	b := s.granted("admin:*")
	b.must("EnsureQueue", members{"name": "changed2"})
	b.must("EnsureQueue", members{"name": "changed", "options": members{"ttl_ms": 60000}})
	b.must("EnsureQueue", members{"name": "changed", "partitions": 2, "options": members{"max_messages": 9}})
	s.grown("changed", 2)
	require.Regexp(s, `"maxMessages": ?"9", ?"ttlMs": ?"60000"`, b.must("DescribeQueue", members{"name": "changed"}))

	filtered := func(text string) members {
		return members{"queue": "changed", "name": "g", "config": members{"filter": members{"text": []string{text}}}}
	}
	filter := func() []string { return s.onlyGroup("changed", 2).Config.Filter.Lines() }
	require.Equal(s, "200 {}", b.rpc("EnsureGroup", with(filtered("kind=a"), "start", members{"at": "latest"})))
	require.Regexp(s, `keeps getting.*replace_filter.*kind=`, b.must("EnsureGroup", filtered("kind=b")))
	require.Len(s, filter(), 1)
	require.Regexp(s, `^kind=(a\|b|b\|a)$`, filter()[0])
	require.Equal(s, "200 {}", b.rpc("EnsureGroup", with(filtered("kind=b"), "replace_filter", true)))
	require.Equal(s, []string{"kind=b"}, filter())
	require.Contains(s, b.must("EnsureGroup", with(filtered("kind=b.#"), "replace_filter", true)), "taken literally")

	schedule := members{"queue": "changed", "name": "s", "spec": members{"cron": "@yearly"}}
	b.must("EnsureSchedule", schedule)
	b.must("PauseSchedule", members{"queue": "changed", "name": "s"})
	b.must("EnsureSchedule", with(schedule, "spec", members{"cron": "@monthly"}))
	require.Regexp(s, `@monthly.*"paused": ?true`, b.must("ListSchedules", members{"queue": "changed"}))
}

func testDeclarationsAreRefused(s sqsClient) {
	b := s.granted("admin:*")
	b.must("EnsureQueue", members{"name": "fixed"})
	for _, row := range []struct {
		call string
		in   members
		want string
	}{
		{"EnsureQueue", nil, "INVALID_NAME"},
		{"EnsureQueue", members{"name": "fixed", "witnesses": 1}, "witnesses: needs replicas"},
		{"EnsureQueue", members{"name": "fixed", "ttl_ms": 1}, "ttl_ms"},
		{"EnsureQueue", members{"name": "fixed", "options": members{"ordering": "ORDERING_KEY"}}, "cannot change"},
		{"EnsureGroup", members{"queue": "absent"}, "UNKNOWN_QUEUE"},
		{"EnsureGroup", members{"queue": "fixed", "name": "a b"}, "INVALID_NAME"},
		{"EnsureGroup", members{"queue": "fixed", "start": members{"at": "soon"}}, "start"},
		{"EnsureGroup", members{"queue": "fixed", "config": members{"filter": members{"text": []string{"a"}}}}, "filter"},
		{"EnsureSchedule", members{"queue": "fixed", "name": "s"}, "cron"},
		{"EnsureSchedule", members{"queue": "fixed", "spec": members{"cron": "@daily"}}, "INVALID_NAME"},
	} {
		assert.Regexp(s, `^4\d\d .*`+row.want, b.rpc(row.call, row.in))
	}

	b.must("EnsureGroup", members{"queue": "fixed"})
	require.NoError(s, s.c.PutTenant(s.ctx, &tierqv1.Tenant{Name: testTenant, MaxQueues: 1}))
	require.Contains(s, b.rpc("EnsureQueue", members{"name": "more"}), "may have 1 queues")
	b.must("EnsureQueue", members{"name": "fixed"})
}

func testGrantsOnDeclarations(s sqsClient) {
	owner, admin := s.granted("admin:e-*"), s.granted("admin:e-own", "consume:e-read")
	group := members{"queue": "e-read", "name": "g", "config": members{"max_attempts": 3}}
	declarations := map[string][2]members{
		"EnsureQueue": {{"name": "e-read"}, {"name": "e-read", "options": members{"max_messages": 5}}},
		"EnsureGroup": {group, with(group, "config", members{"max_attempts": 4})},
		"EnsureSchedule": {
			{"queue": "e-read", "name": "s", "spec": members{"cron": "@yearly", "body_text": "x"}},
			{"queue": "e-read", "name": "s", "spec": members{"cron": "@monthly"}},
		},
	}
	readers := []bearer{admin, s.bearer(&tierqv1.Token{Roles: []string{"consume"}})}
	for _, call := range []string{"EnsureQueue", "EnsureGroup", "EnsureSchedule"} {
		same, changed := declarations[call][0], declarations[call][1]
		for _, b := range readers {
			require.True(s, denied(b.rpc(call, same)), call)
		}
		owner.must(call, same)
		for _, b := range readers {
			b.must(call, same)
			require.Regexp(s, `NOT_PERMITTED.*admin`, b.rpc(call, changed))
		}
	}
	producer := s.granted("produce:e-read")
	producer.must("EnsureQueue", members{"name": "e-read"})
	require.True(s, denied(producer.rpc("EnsureGroup", group)))

	// A dead-letter queue needs a grant, and the name of a hidden one stays hidden.
	admin.must("EnsureQueue", members{"name": "e-own"})
	owner.must("EnsureQueue", members{"name": "e-secret"})
	dead := func(queue string) members {
		return members{"queue": "e-own", "config": members{"dead_letter_queue": queue}}
	}
	require.True(s, denied(admin.rpc("EnsureGroup", dead("e-secret"))))
	owner.must("EnsureGroup", dead("e-secret"))
	answer := admin.rpc("EnsureGroup", dead("e-read"))
	require.True(s, denied(answer))
	require.NotContains(s, answer, "e-secret")
	admin.must("EnsureGroup", members{"queue": "e-own", "config": members{"max_attempts": 9}})
	require.Contains(s, owner.must("ListGroups", members{"queue": "e-own"}), "e-secret")
}

func TestAReceiveTellsMaxAttempts(t *testing.T) { fleettest.Run(t, testAReceiveTellsMaxAttempts) }

func testAReceiveTellsMaxAttempts(t *testing.T) {
	d, ctx := devFleet(t)
	f := &partitionFleet{T: t, d: d, ctx: inTenant(t, ctx, d.Nodes)}
	f.c = f.client(client.Options{})
	for _, partitions := range []uint32{1, 3} {
		name := fmt.Sprint("q", partitions)
		f.queue(name, partitions, nil)
		for want, config := range map[uint32]*tierqv1.GroupConfig{
			5: {}, 7: {MaxAttempts: 7}, 0: {MaxAttempts: 7, UnlimitedAttempts: true},
		} {
			config.LeaseMs = 3_600_000
			group := fmt.Sprint("g", want)
			_, err := f.c.CreateGroup(f.ctx, &tierqv1.CreateGroupRequest{
				Queue: name, Name: group, HomeHost: 1, Config: config, Start: &tierqv1.Start{At: "latest"}})
			require.NoError(t, err)
			for host := 1; host <= 2; host++ { // The publish comes before the receive, or while it waits.
				var publish sync.WaitGroup
				publish.Go(func() { f.publishToEach(name, 1) })
				fleettest.Await(t, func() bool {
					resp, err := f.groupsAt(host).Receive(f.ctx,
						connect.NewRequest(&tierqv1.ReceiveRequest{Queue: name, Group: group, Forward: true}))
					got := err == nil && len(resp.Msg.Messages) > 0
					assert.True(t, !got || resp.Msg.MaxAttempts == want, "%s at host %d: %v", group, host, resp)
					return got
				})
				publish.Wait()
			}
		}
	}
}
