package node

import (
	"encoding/json"
	"fmt"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/fleettest"
	"github.com/tierq/tierq/node/api"
	"github.com/tierq/tierq/node/backup"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/queue/code"
)

const (
	jobDead     = tierqv1.JobState_JOB_STATE_DEAD
	jobFinished = tierqv1.JobState_JOB_STATE_FINISHED
	jobMoved    = tierqv1.JobState_JOB_STATE_MOVED
)

func jobFleet(t *testing.T) *partitionFleet {
	d, ctx := devFleet(t)
	f := &partitionFleet{T: t, d: d, ctx: ctx}
	f.c = f.client(client.Options{})
	return f
}

func (f *partitionFleet) queueWithGroup(name string, partitions uint32, config *tierqv1.GroupConfig) {
	f.queue(name, partitions, nil)
	_, err := f.c.CreateGroup(f.ctx, &tierqv1.CreateGroupRequest{Queue: name, Name: "g", Config: config})
	require.NoError(f, err)
}

// settleNext receives a message over plain HTTP, and settles it by a call with its parameters.
func (f *partitionFleet) settleNext(queue, call, body string) (receipt string) {
	f.Helper()
	got := f.plain(1, queue+"/receive?group=g&wait=20s&consumer=w", "").require(f.T, http.StatusOK, "").Messages
	require.Len(f, got, 1)
	f.plain(0, fmt.Sprintf("%s/%s&group=g&receipt=%s", queue, call, got[0].Receipt), body).require(f.T, http.StatusOK, "")
	return got[0].Receipt
}

// awaitJob returns the job that an id leads to, once that is in a queue.
func (f *partitionFleet) awaitJob(id, queue string) (now *tierqv1.Job) {
	f.Helper()
	fleettest.Await(f, func() bool {
		found, err := f.c.GetJob(f.ctx, id)
		require.NoError(f, err)
		if now = found.Job; now.State == jobMoved {
			now = found.Current[0]
		}
		return now.Queue == queue
	})
	return now
}

func historyOf(job *tierqv1.Job) (list []string) {
	for _, a := range job.History {
		outcome := strings.TrimPrefix(a.Outcome.String(), "ATTEMPT_OUTCOME_")
		list = append(list, fmt.Sprint(a.Queue, " ", a.Attempt, " ", outcome, " ", a.Reason, ": ", a.Detail))
	}
	return list
}

func TestOneIDFollowsAJob(t *testing.T) { fleettest.Run(t, testOneIDFollowsAJob) }

func testOneIDFollowsAJob(t *testing.T) {
	f := jobFleet(t)
	f.queue("failed", 1, nil)
	f.queueWithGroup("next", 3, nil)
	f.queueWithGroup("mail", 1, &tierqv1.GroupConfig{DeadLetterQueue: "failed"})
	f.plain(0, "mail/messages", "order").require(t, http.StatusOK, "")
	const id = "mail/0/1"
	key := f.awaitJob(id, "mail").IdempotencyKey

	f.settleNext("mail", "release?reason=unknown+kind", "")
	f.settleNext("mail", "nack?reason=busy", `{"detail":"<stack>"}`)
	f.settleNext("mail", "reject?reason=gone", `{"detail":"last stack"}`)
	want := []string{"mail 1 UNHANDLED unknown kind: ", "mail 1 FAILED busy: <stack>", "mail 2 REJECTED gone: last stack"}
	requireSame := func(queue string) {
		t.Helper()
		for _, name := range []string{id, key} {
			job := f.awaitJob(name, queue)
			require.Equal(t, []any{key, want, "w"}, []any{job.IdempotencyKey, historyOf(job), job.History[0].Consumer})
		}
	}
	requireSame("failed")

	_, err := f.c.StartRedrive(f.ctx, &tierqv1.StartRedriveRequest{Queue: "mail", Group: "g"})
	require.NoError(t, err)
	requireSame("mail")

	m := moverAt(t, f.ctx, f.d.Nodes[0])
	m.startMove("mail", &tierqv1.MessageMoveSpec{Group: "g", ToQueue: "next"})
	requireSame("next")
	f.settleNext("next", "ack?", "")
	job := f.awaitJob(id, "next")
	require.Equal(t, jobFinished, job.State)
	require.Empty(t, job.History)

	_, err = f.c.GetJob(f.ctx, "mail/0/99")
	requireCode(t, code.UnknownMessage, err)
}

func TestARestoreKeepsKeysAndHistories(t *testing.T) {
	fleettest.Run(t, testARestoreKeepsKeysAndHistories)
}

func testARestoreKeepsKeysAndHistories(t *testing.T) {
	f := jobFleet(t)
	f.queueWithGroup("mail", 1, nil)
	f.plain(0, "mail/messages", "order")
	f.settleNext("mail", "nack?reason=busy", `{"detail":"stack"}`)
	saved := f.awaitJob("mail/0/1", "mail")
	dir := filepath.Join(t.TempDir(), "backup")
	_, err := backup.Save(f.ctx, f.c, []string{"mail"}, dir, nil)
	require.NoError(t, err)
	f.settleNext("mail", "ack?", "")

	_, err = backup.Restore(f.ctx, f.c, dir, backup.RestoreOptions{Add: true})
	require.NoError(t, err)
	added := f.awaitJob("mail/0/2", "mail")
	require.Equal(t, saved.IdempotencyKey, added.IdempotencyKey)
	require.Equal(t, historyOf(saved), historyOf(added))
}

func TestALateSuccessEndsADeadLetter(t *testing.T) { fleettest.Run(t, testALateSuccessEndsADeadLetter) }

func testALateSuccessEndsADeadLetter(t *testing.T) {
	f := jobFleet(t)
	f.oneAttempt("mail", 1)
	f.plain(0, "mail/messages", "order")
	receipt := f.settleNext("mail", "nack?reason=timeout", "")
	require.Equal(t, jobDead, f.awaitJob("mail/0/1", "mail").State)
	f.plain(1, "mail/ack?group=g&late=1&receipt="+receipt, "").require(t, http.StatusOK, "")

	resp, err := http.Get("http://" + f.d.Nodes[1].APIAddr().String() + "/v1/jobs/mail%2F0%2F1")
	require.NoError(t, err)
	defer resp.Body.Close()
	var job struct{ ID, State string }
	require.NoError(t, json.NewDecoder(resp.Body).Decode(&job))
	require.Equal(t, "mail/0/1 finished", job.ID+" "+job.State)
}

// The worker starts all that it receives, and dies without a settle if the poison job is among it.
func TestACrashOverPlainHTTPKillsOnlyItsCause(t *testing.T) {
	fleettest.Run(t, testACrashOverPlainHTTPKillsOnlyItsCause)
}

func testACrashOverPlainHTTPKillsOnlyItsCause(t *testing.T) {
	f := jobFleet(t)
	f.queueWithGroup("q", 4, &tierqv1.GroupConfig{MaxAttempts: 1, LeaseMs: 2000})
	for i := range 16 {
		f.plain(0, fmt.Sprint("q/messages?key=", i), fmt.Sprint(i)).require(t, http.StatusOK, "")
	}
	var done []string
	crashes := 0
	for round := 0; ; round++ {
		require.NoError(t, f.ctx.Err())
		if g := f.onlyGroup("q", 4); g.GetUnfinished() == 0 {
			require.EqualValues(t, 1, g.GetDead())
			break
		}
		var bodies, receipts []string
		for wait := "1s"; ; wait = "0" {
			got := f.plain(round%2, "q/receive?group=g&max=16&wait="+wait, "").Messages
			for _, m := range got {
				bodies, receipts = append(bodies, m.Body), append(receipts, m.Receipt)
			}
			if len(got) == 0 {
				break
			}
		}
		if slices.Contains(bodies, "7") {
			crashes++
			continue
		}
		for _, receipt := range receipts {
			f.plain(0, "q/ack?group=g&receipt="+receipt, "").require(t, http.StatusOK, "")
		}
		done = append(done, bodies...)
	}
	require.Len(t, done, 15)
	require.Equal(t, 1+3, crashes)
}

func testGrantsOnJobLookups(s sqsClient) {
	owner, b := s.granted("admin:j-*"), s.granted("consume:j-own")
	owner.create("j-secret", nil)
	owner.create("j-own", redriveTo("j-secret", 1))
	owner.must("Reject", members{"queue": "j-own", "receipts": []string{owner.lease("j-own")}, "forward": true})
	lookup := members{"id": "j-own/0/1"}
	owner.await("GetJob", lookup, "j-secret/0/1")
	for b.node = range 2 {
		answer := b.await("GetJob", lookup, "JOB_STATE_MOVED")
		require.Contains(s, answer, api.HiddenQueue)
		require.NotContains(s, answer, "j-secret")
		require.True(s, denied(b.rpc("GetJob", members{"id": "j-secret/0/1"})))
	}
}
