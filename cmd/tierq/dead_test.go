package main

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/fleettest"
	"github.com/tierq/tierq/node/nodetest"
	"github.com/tierq/tierq/queue/client"
)

// postOffice is a fleet whose group w of queue q sends its dead letters to the queue dead.
type postOffice struct {
	*testing.T
	f     *nodetest.Fleet
	typed func(line, stdin string) string
	await func(pattern, line string)
}

func newPostOffice(t *testing.T, queueFlags, deadFlags string) postOffice {
	p := postOffice{T: t, f: nodetest.New(t)}
	p.typed, p.await = onATerminal(t, p.f)
	p.do("queue create q " + queueFlags)
	p.do("queue create dead " + deadFlags)
	p.do("group create q w --dead-letter-queue dead")
	return p
}

func (p postOffice) do(line string) string { return p.typed(line, "") }

func (p postOffice) prints(pattern, line string) {
	p.Helper()
	require.Regexp(p, pattern, p.do(line), line)
}

// take receives and settles n messages of a group, and returns their bodies in order. No reason means an ack.
func (p postOffice) take(queue, group string, n int, reason string) (bodies []string) {
	p.Helper()
	for len(bodies) < n {
		o := client.ReceiveOptions{Max: min(n-len(bodies), 1000), Wait: 20 * time.Second}
		got, err := p.f.Client.Receive(p.Context(), queue, group, o)
		require.NoError(p, err)
		require.NotEmpty(p, got, "after %d of %d", len(bodies), n)
		var receipts []string
		for _, d := range got {
			bodies, receipts = append(bodies, string(d.Body)), append(receipts, d.Receipt)
		}
		if reason == "" {
			_, err = p.f.Client.Ack(p.Context(), queue, group, receipts...)
		} else {
			_, err = p.f.Client.Reject(p.Context(), queue, group, reason, receipts...)
		}
		require.NoError(p, err)
	}
	return bodies
}

func numberedBodies(n int) (bodies []string) {
	for i := range n {
		bodies = append(bodies, fmt.Sprintf("m%04d", i+1))
	}
	return bodies
}

// bury sends n messages, and lets them die in a group. It returns when they have left the group, if they do.
func (p postOffice) bury(queue, group string, n int, reason, sendFlags string) {
	p.Helper()
	p.typed("send "+queue+" --lines "+sendFlags, strings.Join(numberedBodies(n), "\n")+"\n")
	p.take(queue, group, n, reason)
	p.await(`^[^\n]*\n(tierq: .*\n)?$|^ADDRESS[^\n]*\n\d+ .* - +0 +\d+\n`, "dead list "+queue+" --group "+group)
}

// unfinished checks how many messages a group has not finished.
func (p postOffice) unfinished(queue, group string, n int) {
	p.Helper()
	p.prints(fmt.Sprintf(`\n%s +%d `, regexp.QuoteMeta(group), n), "group lag "+queue)
}

func (p postOffice) start(flags string) (id string) {
	p.Helper()
	out := p.do("dead redrive q --group w --detach " + flags)
	require.Regexp(p, `\n\d+ +w +running `, out)
	return strings.Fields(strings.Split(out, "\n")[1])[0]
}

func redriven(n, skipped int) string { return fmt.Sprintf(`^REDRIVEN +SKIPPED\n%d +%d\n$`, n, skipped) }

func TestOneOfSixLettersComesBack(t *testing.T) { fleettest.Run(t, testOneOfSixLettersComesBack) }

func testOneOfSixLettersComesBack(t *testing.T) {
	p := newPostOffice(t, "", "")
	p.do("group create q audit")
	p.do("group create q keeps")
	p.bury("q", "w", 6, "exit status 1", "--header type=a")
	p.take("q", "audit", 6, "")
	p.take("q", "keeps", 6, "exit status 1")
	p.prints(redriven(1, 0), "dead redrive q 4 --group keeps")
	require.Equal(t, []string{"m0004"}, p.take("q", "keeps", 1, ""))

	advised := "tierq dead list q --group w --moved"
	p.prints("6 more of the group's dead letters are in the dead-letter queue dead: `"+advised, "dead list q --group w")
	p.prints(`\n4 +1 +exit status 1 .* moved `, strings.TrimPrefix(advised, "tierq "))
	p.prints(`\n2 .*\ntierq: .* --cursor 0:3,`, "dead list q --group w --moved --limit 2")
	p.prints(`^MATCHED\n6\n$`, "dead redrive q --group w --reason exit --dry-run")
	p.prints(`^MATCHED\n0\n$`, "dead redrive q --group w --older 1h --dry-run")
	p.do("group configure q w --filter type=b")
	p.prints(redriven(1, 1), "dead redrive q 4 99 --group w")
	p.prints(redriven(0, 1), "dead redrive q 4 --group w")
	got, err := p.f.Client.Receive(t.Context(), "q", "w", client.ReceiveOptions{Max: 10})
	require.NoError(t, err)
	require.Len(t, got, 1)
	require.Equal(t, []any{"m0004", "a", 1}, []any{string(got[0].Body), got[0].Header("type"), len(got[0].Headers)})
	_, err = p.f.Client.Reject(t.Context(), "q", "w", "again", got[0].Receipt)
	require.NoError(t, err)
	p.await(`\n7 +1 +again `, "dead list q --group w --moved")
	p.unfinished("q", "audit", 0)
	p.unfinished("q", "keeps", 0)

	p.prints(`^PURGED\n0\n$`, "dead purge q --group w --all")
	p.prints(`^PURGED\n1\n$`, "dead purge q 2 --group w --moved")
	p.prints(redriven(2, 0), "dead redrive q --group w --all --limit 2")
	require.Equal(t, []string{"m0001", "m0003"}, p.take("q", "w", 2, ""))
	p.do("group configure q w --dead-letter-queue=")
	p.prints(redriven(0, 0), "dead redrive q --group w --older 1h --dead-letter-queue dead")
	p.f.Advance(2 * time.Hour)
	p.prints(redriven(3, 0), "dead redrive q --group w --older 1h --dead-letter-queue dead")
}

func TestARedriveLeavesTheLettersOfOthers(t *testing.T) {
	fleettest.Run(t, testARedriveLeavesTheLettersOfOthers)
}

func testARedriveLeavesTheLettersOfOthers(t *testing.T) {
	p := newPostOffice(t, "--partitions 3 --ordering key --dedup-window 1ms", "--partitions 2")
	p.do("queue create other")
	p.do("group create other w --dead-letter-queue dead")
	p.do("group create q second --dead-letter-queue dead")
	p.do("group create dead alerts")
	p.do("group create dead archive")
	p.do("tenant create team")
	for _, line := range []string{"queue create q", "queue create dead", "group create q w"} {
		p.do(line + " --tenant team")
	}
	p.bury("other", "w", 1500, "no", "")
	p.bury("q", "w", 20, "no", "--key k")
	p.take("q", "second", 20, "no")
	p.await(`\narchive +1540 `, "group lag dead")
	held, err := p.f.Client.Receive(t.Context(), "dead", "alerts", client.ReceiveOptions{Max: 1000, Lease: time.Hour})
	require.NoError(t, err)
	require.NotEmpty(t, held)

	p.prints(redriven(0, 0), "dead redrive q --group w --all --tenant team --dead-letter-queue dead")
	p.prints(redriven(20, 0), "dead redrive q --group w --all")
	p.prints(`^REDRIVEN +SKIPPED\n0 +0\n.* 1500 dead letters of group w of queue other: .*\n`+
		`.* 20 dead letters of group second of queue q: .*\n$`, "dead redrive q --group w --all")
	p.unfinished("q", "second", 0)
	require.Equal(t, numberedBodies(20), p.take("q", "w", 20, ""), "in the order of their key")
	p.unfinished("q", "w", 0)
	p.unfinished("dead", "archive", 1520)
	p.prints(`^MATCHED\n20\n$`, "dead redrive q --group second --all --dry-run")
	p.prints(redriven(1500, 0), "dead redrive other --group w --all")
	p.await(`\nalerts +20 `, "group lag dead")
	require.NotContains(t, p.do("dead status q --tenant team"), " 20 ")
}

func TestARedriveEndsAlthoughLettersKeepDying(t *testing.T) {
	fleettest.Run(t, testARedriveEndsAlthoughLettersKeepDying)
}

func testARedriveEndsAlthoughLettersKeepDying(t *testing.T) {
	p := newPostOffice(t, "", "--mode log")
	p.do("group create q keeps")
	p.bury("q", "w", 30, "no", "")
	p.take("q", "keeps", 30, "no")
	for _, group := range []string{"w", "keeps"} {
		p.do("dead redrive q --all --rate 100 --detach --group " + group)
		require.ElementsMatch(t, numberedBodies(30), p.take("q", group, 30, "again"))
		p.prints(`\n\d+ +`+group+` +completed +30 +0 +30 `, "dead status q --follow --group "+group)
		p.unfinished("q", group, 0)
	}
}

func TestARedriveWaitsForRoomAndCanBeCancelled(t *testing.T) {
	fleettest.Run(t, testARedriveWaitsForRoomAndCanBeCancelled)
}

func testARedriveWaitsForRoomAndCanBeCancelled(t *testing.T) {
	p := newPostOffice(t, "", "")
	p.bury("q", "w", 30, "no", "")
	p.do("queue configure q --max-messages 10")
	out := p.do("dead redrive q --group w --all --timeout 1s")
	require.Regexp(t, "(?s)\n10 +0\n.*continues in the fleet.*QUEUE_FULL: partition 0 of queue q is full", out)
	id := p.start("--all")
	require.Contains(t, out, "`tierq dead cancel q "+id+"`", "the same redrive is not started twice")
	p.prints(id+` +w +running +10 +0 +30 .* QUEUE_FULL`, "dead status q")
	bodies := p.take("q", "w", 10, "")
	p.await(id+` +w +running +20 `, "dead status q "+id)
	p.prints(id+` +w +cancelled +20 +0 +30 `, "dead cancel q")
	p.prints("was stopped before it finished", "dead status q --follow "+id)
	p.prints(`^MATCHED\n10\ntierq: queue q has room for about 0 of .*\n$`, "dead redrive q --group w --all --dry-run")

	id = p.start("--all")
	require.Equal(t, numberedBodies(30), slices.Concat(bodies, p.take("q", "w", 20, "")))
	p.prints(id+` +w +completed +10 `, "dead status q --follow "+id)
}

func TestARedriveWhoseQueuesChange(t *testing.T) { fleettest.Run(t, testARedriveWhoseQueuesChange) }

func testARedriveWhoseQueuesChange(t *testing.T) {
	p := newPostOffice(t, "", "")
	p.bury("q", "w", 40, "no", "")
	p.do("queue configure q --max-body-bytes 4")
	p.prints(redriven(0, 40), "dead redrive q --group w --all")
	p.do("queue configure q --max-body-bytes 100")

	id := p.start("--all --rate 5")
	p.do("group delete q w")
	p.prints(`(?s) failed .*UNKNOWN_GROUP`, "dead status q --follow "+id)
	p.prints("UNKNOWN_GROUP", "dead redrive q --group w --all")
	p.do("group create q w --dead-letter-queue dead")
	p.start("--all --rate 5")
	p.do("queue delete q")
	p.prints("UNKNOWN_QUEUE", "dead status q")
	p.do("queue create q --partitions 2")
	p.do("group create q w --dead-letter-queue dead")
	id = p.start("--all --rate 5")
	p.take("q", "w", 1, "")
	p.do("queue delete dead")
	p.prints(`(?s) failed .*the dead-letter queue dead was deleted`, "dead status q --follow "+id)
	p.prints(redriven(0, 0), "dead redrive q --group w --all")

	for line, fix := range map[string]string{
		"redrive q 4 --group w":                              "the queue has 2: name it",
		"redrive q --all --group w --partition 2":            "UNKNOWN_PARTITION",
		"redrive q --all --group w --dead-letter-queue q":    "name another queue",
		"redrive q --all --group w --dead-letter-queue none": "UNKNOWN_QUEUE",
		"redrive q --all --group w --detach --dry-run":       "--detach cannot be combined",
		"purge q --all --group w --moved --from 3":           "--moved cannot be combined",
		"status q x": "tierq dead status q", "cancel q 5": "remembers no redrive 5",
	} {
		p.prints(fix, "dead "+line)
	}
}

// The dead-letter queue is saved before the redrive and the source after it, so each letter is in both backups.
func TestARedriveAfterARestore(t *testing.T) { fleettest.Run(t, testARedriveAfterARestore) }

func testARedriveAfterARestore(t *testing.T) {
	p := newPostOffice(t, "", "")
	p.do("group create q audit")
	p.bury("q", "w", 10, "no", "")
	p.take("q", "audit", 10, "")
	dead, source := t.TempDir()+"/backup", t.TempDir()+"/backup"
	p.do("snapshot save dead " + dead)
	p.prints(redriven(4, 0), "dead redrive q --group w --all --limit 4")
	p.do("snapshot save q " + source)

	p.f = nodetest.New(t)
	p.typed, p.await = onATerminal(t, p.f)
	p.do("queue create takes-a-shard")
	p.do("snapshot restore " + dead)
	p.do("snapshot restore " + source)
	p.prints(redriven(10, 0), "dead redrive q --group w --all")
	p.unfinished("q", "w", 10)
	p.unfinished("q", "audit", 0)
	require.Equal(t, numberedBodies(10), p.take("q", "w", 10, ""))
}
