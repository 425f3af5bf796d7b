package node

import (
	"fmt"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/node/api"
	pb "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
)

// unmatchedUser has the queue events, whose group g wants only the key "wanted".
type unmatchedUser struct {
	*faultFleet
	c      *client.Client
	tenant string
}

func newUnmatchedUser(f *faultFleet, tenant string) unmatchedUser {
	u := unmatchedUser{f, f.clientOf(tenant), tenant}
	require.NoError(f, u.c.EnsureQueue(f.ctx, "events", client.QueueSpec{Partitions: 2, KeepUnmatchedBytes: 1 << 30}))
	u.want("$key=wanted")
	return u
}

func (u unmatchedUser) want(clauses ...string) {
	require.NoError(u, u.c.EnsureGroup(u.ctx, "events", "g", client.GroupSpec{Filter: clauses}))
}

// put publishes numbered bodies of 1,000 bytes under eight keys.
func (u unmatchedUser) put(queue string, n int) {
	var list []client.Message
	for i := range n {
		list = append(list, client.Message{Key: fmt.Append(nil, "k", i%8), Body: fmt.Appendf(nil, "%01000d", i)})
	}
	_, err := u.c.Publish(u.ctx, queue, list...)
	require.NoError(u, err)
}

func (u unmatchedUser) kept() (n uint64) {
	q, err := u.c.DescribeQueue(u.ctx, "events")
	require.NoError(u, err)
	for _, p := range q.Partitions {
		n += p.UnmatchedKept
	}
	return n
}

func (u unmatchedUser) rests() {
	u.eventually("the queue is cold", func() bool {
		m := u.running()[0].member
		q, _ := m.View().Queue(u.tenant, "events")
		return m.QueueRests(q)
	})
}

func (u unmatchedUser) recoverAll(dryRun bool) (changed uint64) {
	r := &pb.ActOnMessagesRequest{
		Queue: "events", Group: "g", Act: pb.Act_ACT_RECOVER, Query: &pb.MessageQuery{}, DryRun: dryRun, FromAddress: 1}
	for r.FromAddress != 0 {
		res, err := u.c.ActOnMessages(u.ctx, r)
		require.NoError(u, err)
		r.FromPartition, r.FromAddress, r.ToAddress = res.NextPartition, res.NextAddress, res.ToAddress
		changed += res.Changed
	}
	return changed
}

func TestUnmatchedMessages(t *testing.T) {
	run := coldCases(t)
	layout := layoutOf{full: 2, witnesses: 1}

	run("are recovered in order with a host down", layout, func(f *faultFleet) {
		u := newUnmatchedUser(f, testTenant)
		u.put("events", 3200)
		u.rests()
		f.stop(1)
		u.want("$key=wanted", "$key!=k0")
		require.EqualValues(f, 2800, u.recoverAll(true))
		require.Positive(f, u.recoverAll(false))
		require.Zero(f, u.recoverAll(false))
		require.EqualValues(f, 400, u.kept())
		bodies := map[string][]string{}
		r := &pb.FindMessagesRequest{Queue: "events", Group: "g", FromAddress: 1, Limit: 1000}
		for r.FromAddress != 0 {
			res, err := u.c.FindMessages(f.ctx, r)
			require.NoError(f, err)
			for _, m := range res.Messages {
				key := string(m.Message.Key)
				require.Equal(f, key == "k0", m.Message.Unmatched)
				require.Equal(f, key == "k0", m.State == pb.MessageState_MESSAGE_STATE_FINISHED)
				bodies[key] = append(bodies[key], string(m.Message.Body))
			}
			r.FromPartition, r.FromAddress = res.NextPartition, res.NextAddress
		}
		require.Len(f, bodies, 8)
		for key, list := range bodies {
			require.True(f, len(list) == 400 && slices.IsSorted(list), key)
		}
	})

	run("of a cold queue give way to a quota", layout, func(f *faultFleet) {
		require.NoError(f, f.running()[0].PutTenant(api.WithTenant(f.ctx, ""),
			api.TenantInfo{Name: "metered", MaxBytes: 100_000}))
		u := newUnmatchedUser(f, "metered")
		require.NoError(f, u.c.EnsureQueue(f.ctx, "other", client.QueueSpec{}))
		u.put("events", 90)
		u.rests()
		require.EqualValues(f, 90, u.kept())
		u.put("other", 60)
		f.eventually("the unmatched messages fit the quota", func() bool { return u.kept() <= 35 })
		require.Greater(f, u.kept(), uint64(10))
	})

	run("of a cold queue give way to a filling disk", layout, func(f *faultFleet) {
		u := newUnmatchedUser(f, testTenant)
		u.put("events", 90)
		u.rests()
		free := f.running()[0].raft.DiskReading().FreeBytes
		f.close()
		for i := range f.configs {
			f.configs[i].LowSpaceBytes = free / 5 * 4
			f.start(i)
		}
		f.eventually("the unmatched messages are gone", func() bool { return u.kept() == 0 })
		u.put("q", 1)
	})
}
