package node

import (
	"io"
	"net/http"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/fleettest"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/queue/code"
)

func TestCancelJob(t *testing.T) { fleettest.Run(t, testCancelJob) }

func testCancelJob(t *testing.T) {
	shared := jobFleet(t)
	for _, row := range []struct {
		name string
		test func(*partitionFleet)
	}{
		{"states", testCancelInEveryState}, {"groups", testCancelInSeveralGroups}, {"no group", testCancelInNoGroup},
		{"key order", testCancelKeepsKeyOrder}, {"moved", testCancelFollowsMoves},
		{"new queue", testCancelSparesANewQueue}, {"refusals", testCancelRefusals},
		{"backup", testCancelDuringABackup}, {"host down", testCancelWithoutTheHome},
	} {
		t.Run(row.name, func(t *testing.T) {
			f := *shared
			f.T = t
			row.test(&f)
		})
	}
}

func (f *partitionFleet) cancels(id string, interrupt bool, want client.CancelOutcome) {
	f.Helper()
	got, err := f.c.CancelJob(f.ctx, id, client.CancelOptions{Interrupt: interrupt})
	require.NoError(f, err, id)
	require.Equal(f, want.Word(), got.Word(), id)
}

// cancelsOnce also checks that a dry run and a repeat change nothing, and that the message is gone.
func (f *partitionFleet) cancelsOnce(id string) {
	f.Helper()
	would, err := f.c.CancelJob(f.ctx, id, client.CancelOptions{DryRun: true})
	require.NoError(f, err)
	require.Equal(f, client.JobCancelled, would)
	f.cancels(id, false, client.JobCancelled)
	f.cancels(id, true, client.JobFinished)
	job := f.jobAt(id)
	require.Equal(f, jobFinished, job.State)
	require.Nil(f, job.Message)
}

func (f *partitionFleet) jobAt(id string) *tierqv1.Job {
	f.Helper()
	found, err := f.c.GetJob(f.ctx, id)
	require.NoError(f, err)
	return found.Job
}

func (f *partitionFleet) enqueue(queue string, m client.Message) (id string) {
	f.Helper()
	at, err := f.c.Publish(f.ctx, queue, m)
	require.NoError(f, err)
	return tierqv1.JobID{Queue: queue, Partition: at[0].Partition, Address: at[0].Address}.String()
}

func testCancelInEveryState(f *partitionFleet) {
	f.queueWithGroup("states", 3, &tierqv1.GroupConfig{LeaseMs: 3_600_000})
	for _, settle := range []string{"nack?delay=1h", "reject?reason=bad"} {
		id := f.enqueue("states", client.Message{})
		f.settleNext("states", settle, "")
		f.cancelsOnce(id)
	}
	f.cancelsOnce(f.enqueue("states", client.Message{}))
	f.cancelsOnce(f.jobAt(f.enqueue("states", client.Message{Delay: time.Hour})).IdempotencyKey)

	acked := f.enqueue("states", client.Message{})
	f.settleNext("states", "ack?", "")
	f.cancels(acked, true, client.JobFinished)

	running := f.enqueue("states", client.Message{})
	receipt := f.next("states", "g").Receipt
	f.cancels(running, false, client.JobRunning)
	extend := "states/extend?group=g&lease=1h&receipt=" + receipt
	f.plain(0, extend, "").require(f.T, http.StatusOK, "")
	f.cancels(running, true, client.JobCancelled)
	require.NotEqual(f, http.StatusOK, f.plain(0, extend, "").status)

	_, err := f.c.PauseGroup(f.ctx, "states", "g")
	require.NoError(f, err)
	f.cancelsOnce(f.enqueue("states", client.Message{}))
	g := f.onlyGroup("states", 3)
	require.Zero(f, g.GetUnfinished()+g.GetDead())
}

func testCancelInSeveralGroups(f *partitionFleet) {
	f.queue("several", 1, &tierqv1.QueueOptions{Mode: tierqv1.QueueMode_QUEUE_MODE_LOG, RetainMs: 3_600_000})
	for i, name := range []string{"a", "b", "g"} {
		_, err := f.c.CreateGroup(f.ctx, &tierqv1.CreateGroupRequest{
			Queue: "several", Name: name, HomeHost: uint64(1 + i%2), Config: &tierqv1.GroupConfig{LeaseMs: 3_600_000},
		})
		require.NoError(f, err)
	}
	id := f.enqueue("several", client.Message{})
	receipt := f.next("several", "g").Receipt
	f.cancels(id, false, client.JobRunning)
	var states []tierqv1.JobState
	for _, g := range f.jobAt(id).Groups {
		states = append(states, g.State)
	}
	require.Equal(f, []tierqv1.JobState{jobFinished, jobFinished, tierqv1.JobState_JOB_STATE_IN_FLIGHT}, states)

	f.plain(0, "several/ack?group=g&receipt="+receipt, "").require(f.T, http.StatusOK, "")
	f.cancels(id, false, client.JobFinished)
	require.NotNil(f, f.jobAt(id).Message, "a log keeps a message that has finished")
	f.cancelsOnce(f.enqueue("several", client.Message{}))
}

func testCancelInNoGroup(f *partitionFleet) {
	f.queue("lonely", 1, nil)
	f.cancelsOnce(f.enqueue("lonely", client.Message{}))
	f.cancelsOnce(f.enqueue("lonely", client.Message{Delay: time.Hour}))
	wanted := client.Message{Headers: []client.Header{{Name: "kind", Value: []byte("a")}}}
	f.cancelsOnce(f.enqueue("lonely", wanted))
	kept := f.enqueue("lonely", wanted)
	f.ensure("lonely", client.GroupSpec{Filter: []string{"kind=a"}})
	require.Equal(f, kept, f.next("lonely", "g").ID())

	unmatched := f.enqueue("lonely", client.Message{})
	f.sifted("lonely")
	f.cancelsOnce(unmatched)
}

func testCancelKeepsKeyOrder(f *partitionFleet) {
	f.queue("keyed", 2, &tierqv1.QueueOptions{Ordering: tierqv1.Ordering_ORDERING_KEY})
	f.groupAt("keyed", 0)
	var ids []string
	for range 4 {
		ids = append(ids, f.enqueue("keyed", client.Message{Key: []byte("k")}))
	}
	f.settleNext("keyed", "nack?delay=1h", "")
	f.cancelsOnce(ids[1])
	require.Empty(f, f.plain(0, "keyed/receive?group=g&wait=0s", "").Messages, "the first job still blocks the key")
	f.cancelsOnce(ids[0])
	require.Equal(f, ids[2], f.next("keyed", "g").ID())
	f.cancels(ids[2], true, client.JobCancelled)
	require.Equal(f, ids[3], f.next("keyed", "g").ID())
}

func testCancelFollowsMoves(f *partitionFleet) {
	f.queue("failed", 2, nil)
	f.queueWithGroup("mail", 1, &tierqv1.GroupConfig{DeadLetterQueue: "failed"})
	kill := func() (id string) {
		id = f.enqueue("mail", client.Message{})
		f.settleNext("mail", "reject?reason=bad", "")
		return id
	}
	for range 5 { // These dead letters are on their way.
		f.cancels(kill(), false, client.JobCancelled)
	}
	moved, returned := kill(), kill()
	f.awaitJob(returned, "failed")
	f.cancels(f.awaitJob(moved, "failed").IdempotencyKey, false, client.JobCancelled)
	f.cancels(moved, false, client.JobFinished)

	_, err := f.c.StartRedrive(f.ctx, &tierqv1.StartRedriveRequest{Queue: "mail", Group: "g"})
	require.NoError(f, err)
	now := f.awaitJob(returned, "mail")
	require.Equal(f, "mail/0/8", now.Id, "no cancelled job has come back")
	f.cancels(returned, false, client.JobCancelled)
	require.Equal(f, jobFinished, f.jobAt(now.Id).State)

	lost := kill()
	f.awaitJob(lost, "failed")
	require.NoError(f, f.c.DeleteGroup(f.ctx, "mail", "g"))
	require.NoError(f, f.c.DeleteQueue(f.ctx, "failed"))
	f.cancels(lost, false, client.JobFinished)
}

// A backup keeps dead letters out of their dead-letter queue for as long as it runs.
func testCancelDuringABackup(f *partitionFleet) {
	f.queue("saved-failed", 1, nil)
	f.queueWithGroup("saved", 1, &tierqv1.GroupConfig{DeadLetterQueue: "saved-failed"})
	hold := &tierqv1.HoldLettersRequest{Id: 7, HeldQueues: []string{"saved"}}
	_, err := f.c.HoldLetters(f.ctx, hold)
	require.NoError(f, err)
	var ids []string
	for range 2 {
		ids = append(ids, f.enqueue("saved", client.Message{}))
		f.settleNext("saved", "reject?reason=bad", "")
	}
	f.cancelsOnce(ids[0])
	f.cancelsOnce(f.enqueue("saved", client.Message{}))

	hold.End = true
	_, err = f.c.HoldLetters(f.ctx, hold)
	require.NoError(f, err)
	require.Equal(f, "saved-failed/0/1", f.awaitJob(ids[1], "saved-failed").Id)
}

// The new queue's first job has moved on, so only the job's key tells it from the old one.
func testCancelSparesANewQueue(f *partitionFleet) {
	f.queue("again", 1, nil)
	first := f.jobAt(f.enqueue("again", client.Message{}))
	second := f.jobAt(f.enqueue("again", client.Message{}))
	require.NoError(f, f.c.DeleteQueue(f.ctx, "again"))
	fleettest.Await(f, func() bool { return uint64(time.Now().UnixMilli()) > second.Message.PublishedUnixMs })

	f.queue("again-failed", 1, nil)
	f.queueWithGroup("again", 1, &tierqv1.GroupConfig{DeadLetterQueue: "again-failed"})
	f.enqueue("again", client.Message{})
	f.settleNext("again", "reject?reason=bad", "")
	moved := f.awaitJob(first.Id, "again-failed")
	f.enqueue("again", client.Message{})
	fleettest.Await(f, func() bool { return f.jobAt(first.Id).Message == nil })

	f.cancels(first.IdempotencyKey, true, client.JobFinished)
	_, err := f.c.CancelJob(f.ctx, second.IdempotencyKey, client.CancelOptions{})
	f.refused(err, code.UnknownMessage)
	require.NotNil(f, f.jobAt(moved.Id).Message)
	require.NotNil(f, f.jobAt(second.Id).Message)
}

func testCancelRefusals(f *partitionFleet) {
	f.queueWithGroup("plain", 1, nil)
	for id, want := range map[string]code.Code{
		"plain": code.InvalidArgument, "absent/0/1": code.UnknownQueue, "plain/0/1": code.UnknownMessage,
		"plain/7/1": code.UnknownPartition,
	} {
		_, err := f.c.CancelJob(f.ctx, id, client.CancelOptions{})
		f.refused(err, want)
	}

	f.queue("full", 1, &tierqv1.QueueOptions{MaxMessages: 1})
	f.enqueue("full", client.Message{})
	f.queueWithGroup("parked", 1, &tierqv1.GroupConfig{DeadLetterQueue: "full"})
	parked := f.enqueue("parked", client.Message{})
	f.settleNext("parked", "reject?reason=bad", "")
	fleettest.Await(f, func() bool {
		groups, err := f.c.ListGroups(f.ctx, "parked")
		return err == nil && groups[0].Parked != nil
	})
	_, err := f.c.CancelJob(f.ctx, parked, client.CancelOptions{})
	f.refused(err, code.DeadExporting)

	id := f.enqueue("plain", client.Message{})
	f.next("plain", "g")
	for _, row := range []struct{ method, query, want string }{
		{http.MethodPost, "", "DELETE to cancel"}, {http.MethodDelete, "?force=1", "force"},
		{http.MethodDelete, "", `{"outcome":"running"}`}, {http.MethodDelete, "?interrupt=1", `{"outcome":"cancelled"}`},
	} {
		url := "http://" + f.d.Nodes[1].APIAddr().String() + "/v1/jobs/" + id + row.query
		r, _ := http.NewRequestWithContext(f.ctx, row.method, url, nil)
		resp, err := http.DefaultClient.Do(r)
		require.NoError(f, err)
		body, _ := io.ReadAll(resp.Body)
		require.NoError(f, resp.Body.Close())
		require.Contains(f, string(body), row.want)
	}
}

func testCancelWithoutTheHome(f *partitionFleet) {
	f.queue("alone", 1, nil)
	f.groupAt("alone", 2)
	id := f.enqueue("alone", client.Message{})
	require.NoError(f, f.d.Nodes[1].Close())
	_, err := f.c.CancelJob(f.ctx, id, client.CancelOptions{})
	require.NoError(f, err)
	require.Equal(f, jobFinished, f.jobAt(id).State)
}

func testGrantsOnCancels(s sqsClient) {
	owner, both := s.granted("admin:c-*"), s.granted("produce:c-own", "consume:c-*")
	owner.create("c-secret", nil)
	owner.create("c-own", redriveTo("c-secret", 1))
	owner.must("Reject", members{"queue": "c-own", "receipts": []string{owner.lease("c-own")}, "forward": true})
	moved := members{"id": "c-own/0/1"}
	owner.await("GetJob", moved, "c-secret/0/1")
	answer := both.rpc("CancelJob", moved)
	require.Regexp(s, `NOT_PERMITTED.*moved to another queue`, answer)
	require.NotContains(s, answer, "c-secret")

	owner.lease("c-own")
	running := members{"id": "c-own/0/2"}
	for _, b := range []bearer{
		s.bearer(&tierqv1.Token{Roles: []string{"produce"}}), s.bearer(&tierqv1.Token{Roles: []string{"consume"}}),
		s.granted("produce:c-own", "consume:c-secret"), s.granted("consume:c-own", "produce:c-secret"),
	} {
		require.True(s, denied(b.rpc("CancelJob", running)))
	}
	for both.node = range 2 {
		require.Contains(s, both.must("CancelJob", running), "CANCEL_OUTCOME_RUNNING")
	}
	roles := s.bearer(&tierqv1.Token{Roles: []string{"produce", "consume"}})
	require.Contains(s, roles.must("CancelJob", moved), "CANCEL_OUTCOME_CANCELLED")
}
