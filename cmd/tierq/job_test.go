package main

import (
	"encoding/json"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/fleettest"
	"github.com/tierq/tierq/node/nodetest"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
)

// received is what a test needs of `tierq receive --json`.
type received struct{ ID, Receipt string }

func (f *tokenFleet) receive(queue string) (m received) {
	f.t.Helper()
	out, _ := f.ok("receive --group g --wait 20s --json", queue)
	require.NoError(f.t, json.Unmarshal([]byte(out), &m), out)
	return m
}

// shownJob is a part of the output of `tierq job --json`.
type shownJob struct {
	ID, State      string
	IdempotencyKey string   `json:"idempotency_key"`
	MovedTo        []string `json:"moved_to"`
	Message        struct{ Body string }
	History        []struct {
		Attempt                 int
		Outcome, Reason, Detail string
	}
	Current []shownJob
}

func (f *tokenFleet) job(id string) (j shownJob) {
	f.t.Helper()
	out, _ := f.ok("job --json", id)
	require.NoError(f.t, json.Unmarshal([]byte(out), &j), out)
	return j
}

func TestJobFollowsAMessageThroughItsLife(t *testing.T) {
	fleettest.Run(t, testJobFollowsAMessageThroughItsLife)
}

func testJobFollowsAMessageThroughItsLife(t *testing.T) {
	f := openTokenFleet(t)
	f.ok("tenant create shop")
	f.ok("queue create shop/mail --partitions 2")
	f.ok("queue create shop/dlq")
	f.ok("group create shop/mail g --dead-letter-queue dlq")
	sent, _ := f.ok("send shop/mail hello --partition 1 --header kind=welcome --json")
	require.Contains(t, sent, `"id":"mail/1/1"`)
	const id = "shop/mail/1/1"
	require.Equal(t, []string{"mail/1/1"}, f.rows("id", "browse shop/mail"))
	require.Equal(t, "ready", f.job(id).State)

	const stack = "Error: boom\n\tat send (mail.ts:17)\r\n\x1b[2J\u202eAttempt 9 failed\n"
	m := f.receive("shop/mail")
	require.Equal(t, "mail/1/1", m.ID)
	f.ok("settle nack shop/mail --group g --delay 1h --reason boom", "--detail", stack, m.Receipt)
	f.ok("message retry shop/mail --group g", m.ID)
	m = f.receive("shop/mail")
	text, _ := f.ok("job", "job="+id)
	require.Regexp(t, `^JOB +mail/1/1\nSTATE +in-flight\nKIND +welcome\n(.+\n)+BODY +hello\n\n`+
		`GROUP .*\ng +in-flight +1 `, text)
	require.Regexp(t, `\n\nAttempt 1 failed: started 2.*, group mail/g.*\n    boom\n    Error: boom\n`+
		`    \tat send \(mail.ts:17\)\n     \[2J Attempt 9 failed\n$`, text)
	key := f.job(id).IdempotencyKey
	require.Equal(t, "mail/1/1", f.job("shop/"+key).ID)

	f.ok("settle reject shop/mail --group g --reason bad --detail send.py:3", m.Receipt)
	f.await(`(?s)STATE +moved\nMOVED_TO +dlq/0/1\n.*\nJOB +dlq/0/1\n.*DEAD_LETTER_OF +mail\n`+
		`.*Attempt 2 was rejected.*send.py:3`, "job", id)
	require.Equal(t, []string{"mail/1/1"}, f.rows("id", "dead list shop/mail --group g --moved"))
	moved := f.job(id)
	require.Equal(t, []string{"dlq/0/1"}, moved.MovedTo)
	require.Len(t, moved.Current, 1)
	now := moved.Current[0]
	require.Equal(t, []string{key, "hello"}, []string{now.IdempotencyKey, now.Message.Body})
	require.Len(t, now.History, 2)
	require.Equal(t, []string{stack, "rejected"}, []string{now.History[0].Detail, now.History[1].Outcome})

	f.ok("dead redrive shop/mail --group g --all")
	m = f.receive("shop/mail")
	f.ok("settle nack shop/mail --group g --delay 1h", m.Receipt)
	require.Equal(t, "retrying", f.job("shop/"+m.ID).State)
	f.ok("settle ack shop/mail --group g --late", m.Receipt)
	f.await(`\nJOB +`+m.ID+`\nSTATE +finished `, "job", id)

	f.ok("send shop/mail again --partition 0")
	f.receive("shop/mail")
	f.await(`WOULD_BE\n.* cancelled`, "message cancel shop/mail/0/1 --interrupt --dry-run")
	for _, row := range [][2]string{{"", "running"}, {" --interrupt", "cancelled"}, {"", "finished"}} {
		out, _ := f.ok("message cancel shop/mail/0/1 --json" + row[0])
		require.JSONEq(t, `{"id":"mail/0/1","result":"`+row[1]+`"}`, out)
	}

	require.Contains(t, f.refused("job shop/mail/1/99"), "UNKNOWN_MESSAGE")
	require.Contains(t, f.refused("job mail/1/1"), "UNKNOWN_QUEUE", "the default tenant has no such queue")
	require.Contains(t, f.refused("job mail/1/1 --token-file", f.token("shop", "produce")), "lacks the role")
}

func TestAJobIDInTheWrongPlace(t *testing.T) { fleettest.Run(t, testAJobIDInTheWrongPlace) }

func testAJobIDInTheWrongPlace(t *testing.T) {
	s := newShell(t, 1)
	for line, want := range map[string]string{
		"browse mail/0/17":                       "`tierq job mail/0/17` shows that job",
		"browse acme/mail/0/17":                  "`tierq job acme/mail/0/17`",
		"browse mail/0/17 --tenant acme":         "`tierq job mail/0/17 --tenant acme`",
		"group explain mail/0/17":                "`tierq job mail/0/17`",
		"group explain mail mail/0/17":           "`tierq job mail/0/17`",
		"group explain mail g mail/0/17":         "`tierq job mail/0/17`",
		"dead list mail/0/17@1700000000000":      "`tierq job mail/0/17@1700000000000`",
		"dead redrive mail mail/0/17":            "`tierq job mail/0/17`",
		"message retry other mail/0/17":          "`tierq job mail/0/17`",
		"job mail":                               "give QUEUE/PARTITION/ADDRESS",
		"job mail/0/0":                           "give QUEUE/PARTITION/ADDRESS",
		"job $mail/0/1":                          "give QUEUE/PARTITION/ADDRESS",
		"job acme/mail/0/1 --tenant other":       "is not in --tenant other",
		"group lift q g --all --refill":          "--refill applies to one key",
		"settle ack q R --late --group mail/0/1": "`tierq job mail/0/1`",
	} {
		_, errs, exit := s.run(strings.Fields(line)...)
		require.Equal(t, exitUsage, exit, line)
		require.Contains(t, errs, want, line)
	}
}

func TestLiftRefillsAKey(t *testing.T) { fleettest.Run(t, testLiftRefillsAKey) }

func testLiftRefillsAKey(t *testing.T) {
	f := openTokenFleet(t)
	f.ok("queue create q")
	f.ok("group create q g --rate-per-key 1/1d")
	f.ok("send q one --key k")
	f.ok("send q two --key k")
	f.await("^one\n", "receive q g --wait 20s --ack")
	out, _ := f.ok("receive q g --wait 2s")
	require.Empty(t, out)
	out, _ = f.ok("group lift q g --key k --refill")
	require.Regexp(t, `REFILLED\n0 +0 +yes\n`, out)
	f.await("^two\n", "receive q g --wait 20s --ack")
}

func TestDoctorNamesJobsThatWait(t *testing.T) { fleettest.Run(t, testDoctorNamesJobsThatWait) }

// The fleet's clock is a fake one, so the minute for which the doctor is quiet takes no time.
func testDoctorNamesJobsThatWait(t *testing.T) {
	f, ctx := nodetest.New(t), t.Context()
	typed, _ := onATerminal(t, f)
	for _, queue := range []string{"new", "crash", "left"} {
		typed("queue create "+queue, "")
		typed("group create "+queue+" g", "")
		typed("send "+queue+" --lines", "a\nb\n")
	}
	typed("receive left g --ack", "")
	take := func(queue string, lease time.Duration) (receipts []string) {
		for len(receipts) < 2 {
			got, err := f.Client.Receive(ctx, queue, "g", client.ReceiveOptions{Max: 2, Lease: lease})
			require.NoError(t, err)
			for _, d := range got {
				receipts = append(receipts, d.Receipt)
			}
		}
		return receipts
	}
	unknown := client.ReleaseOptions{Delay: time.Hour, Reason: "unknown kind \"`tierq x`\x1b\""}
	_, err := f.Client.ReleaseWith(ctx, "new", "g", unknown, take("new", time.Minute)...)
	require.NoError(t, err)
	time.Sleep(time.Second)
	require.Regexp(t, `UNHANDLED +UNHANDLED_REASON\n.* 2 +unknown kind`, typed("group describe new g", ""))
	require.NotRegexp(t, "unhandled|consumers|suspects", typed("doctor --view rows", ""))
	take("crash", time.Second)
	take("crash", time.Second)

	time.Sleep(90 * time.Second)
	require.Regexp(t, ` SUSPECTS\n.* 2\n`, typed("group explain crash g", ""))
	require.Contains(t, typed("group explain crash g 1", ""), "suspected of crashing")
	rows := typed("doctor --view rows", "")
	require.Regexp(t, `\nsuspects +warn +crash/g +2 of its jobs`, rows)
	require.Regexp(t, `\nunhandled +warn +new/g +no handler can start 2 .* 1m\d+s: unknown kind "'tierq x' "\n`, rows)
	require.Regexp(t, `\nconsumers +warn +left/g `, rows)
	require.NotContains(t, typed("doctor --view rows new", ""), "left/g")
	overview, err := f.Client.Overview(ctx, &tierqv1.OverviewRequest{})
	require.NoError(t, err)
	var checks []string
	for _, g := range overview.Findings {
		checks = append(checks, g.Check)
	}
	require.Subset(t, checks, []string{"unhandled", "suspects"}, "the console has the findings too")

	retry := regexp.MustCompile("`tierq (message retry [^`]+)`").FindStringSubmatch(typed("doctor crash", ""))
	require.NotNil(t, retry)
	require.Regexp(t, `\n2 +2 `, typed(retry[1], ""))
	typed("receive left g --ack", "")
	time.Sleep(10 * time.Second) // A host reuses its survey for a moment.
	require.NotRegexp(t, "suspects|left/g", typed("doctor --view rows", ""))
}
