package main

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"github.com/tierq/tierq/internal/fleettest"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
)

func moved(n int) string { return fmt.Sprintf(`^MOVED\n%d\n$`, n) }

// newMovers is a post office whose queues q and new both have a group w without a dead-letter queue.
func newMovers(t *testing.T, sourceFlags, targetFlags string) postOffice {
	p := newPostOffice(t, sourceFlags, "")
	p.do("group configure q w --dead-letter-queue=")
	p.do("queue create new " + targetFlags)
	p.do("group create new w")
	return p
}

func (p postOffice) send(queue string, n int, flags string) {
	p.Helper()
	out := p.typed("send "+queue+" --lines "+flags, strings.Join(numberedBodies(n), "\n")+"\n")
	require.NotContains(p, out, "tierq: ")
}

func (p postOffice) lease(queue, group string) *client.Delivery {
	p.Helper()
	got, err := p.f.Client.Receive(p.Context(), queue, group,
		client.ReceiveOptions{Max: 1, Wait: 20 * time.Second, Lease: time.Hour, Consumer: "slow"})
	require.NoError(p, err)
	require.Len(p, got, 1)
	return got[0]
}

const moveAll = "message move q --group w --all --to-queue new"

func TestAMovedMessageIsWhole(t *testing.T) { fleettest.Run(t, testAMovedMessageIsWhole) }

func testAMovedMessageIsWhole(t *testing.T) {
	p := newMovers(t, "", "--ttl 3s --max-delay 1h --partitions 3")
	_, err := p.f.Client.Publish(t.Context(), "q", client.Message{
		Body: []byte("b"), Key: []byte("k"), Delay: 24 * time.Hour, TTL: 2 * time.Hour, Priority: 7,
		Headers: []client.Header{{Name: "tierq-dead-own", Value: []byte("1")}, {Name: "h", Value: []byte{0xff}}},
	})
	require.NoError(t, err)
	want := p.only("q")
	p.prints(`^MATCHED +BODY_BYTES +LEASED +TOO_LARGE\n1 +1 +0 +0\n$`, moveAll+" --dry-run")
	p.unfinished("new", "w", 0)

	p.prints(moved(1), moveAll)
	got := p.only("new")
	want.IdempotencyKey = fmt.Sprint("q/0/1@", want.PublishedUnixMs)
	want.PublishedUnixMs, want.ProducerId, want.Seq = got.PublishedUnixMs, 0, 0
	want.Partition = tierqv1.PartitionOfKey(want.Key, 3)
	require.True(t, proto.Equal(want, got), "%v\n%v", want, got)
	p.unfinished("q", "w", 0)
	p.prints(moved(0), moveAll)
	p.prints(`\n\d+ +w +new +- +completed +0 +0 .*\n\d+ +w +new +- +completed +1 +1 `, "message move-status q")
}

func TestAMoveKeepsTheExpiry(t *testing.T) {
	for name, c := range map[string]struct {
		sendFlags, before, selection string
		left                         time.Duration
	}{
		"none":     {"", "", "--all", 0},
		"running":  {"--ttl 1h", "", "--all", 20 * time.Minute},
		"dead":     {"--ttl 1h", "message bury q --group w --all", "--state dead", time.Hour},
		"redriven": {"--ttl 1h", "message bury q --group w --all", "--all", time.Hour},
	} {
		fleettest.Case(t, name, func(t *testing.T) {
			p := newMovers(t, "", "--ttl 5m")
			p.send("q", 1, c.sendFlags)
			if c.before != "" {
				p.do(c.before)
			}
			if p.f.Advance(40 * time.Minute); name == "redriven" {
				p.f.Advance(time.Hour)
				p.prints(redriven(1, 0), "dead redrive q --group w --all")
			}
			p.prints(moved(1), "message move q --group w --to-queue new "+c.selection)
			m := p.only("new")
			left := time.Duration(m.ExpiresUnixMs-min(m.ExpiresUnixMs, m.PublishedUnixMs)) * time.Millisecond
			require.InDelta(t, c.left, left, float64(time.Minute))
		})
	}
}

func TestMessagesFollowARenamedGroup(t *testing.T) { fleettest.Run(t, testMessagesFollowARenamedGroup) }

func testMessagesFollowARenamedGroup(t *testing.T) {
	p := newMovers(t, "--ordering key", "")
	p.do("group create q audit")
	p.send("q", 6, "--key k")
	p.take("q", "w", 1, "")
	p.take("q", "w", 1, "bad address")
	p.take("q", "w", 1, "timeout")
	p.do("group create q successor --start latest")
	p.do("send q both --key k")

	p.prints(moved(6), "message move q --group w --all --to-group successor --keep-dead")
	p.prints(`\n8 +0 +bad address .*\n9 +0 +timeout [^\n]*\n$`, "dead list q --group successor")
	require.Equal(t, []string{"m0004", "m0005", "m0006", "both"}, p.take("q", "successor", 4, ""))
	p.unfinished("q", "successor", 0)
	p.unfinished("q", "audit", 7)
	p.unfinished("q", "w", 0)
	p.prints(`^ADDRESS[^\n]*\n$`, "dead list q --group w")
}

func TestAMoveTakesWhatIsSelected(t *testing.T) { fleettest.Run(t, testAMoveTakesWhatIsSelected) }

func testAMoveTakesWhatIsSelected(t *testing.T) {
	p := newMovers(t, "--partitions 2", "")
	p.do("group create new other")
	p.send("q", 20, "--atomic --partition 0")
	p.send("q", 5, "--atomic --partition 1 --header kind=b")
	p.do("message bury q 0:1 0:2 --group w")
	const move = "message move q --group w --to-queue new --to-group w "
	p.prints(moved(4), move+"0:2 0:4 0:19 1:5 1:99")
	p.prints(moved(1), move+"--text m0003 --header kind=b")
	p.prints(moved(3), move+"--all --partition 1")
	require.Equal(t, strings.Fields("m0002 m0004 m0019 m0005 m0003 m0001 m0002 m0004"), p.take("new", "w", 8, ""))
	p.prints(`^MOVED\n16\ntierq: the group still has 1 dead letters: --keep-dead `, move+"--all")
	p.prints(moved(1), move+"--state dead")
	p.unfinished("new", "w", 17)
	p.unfinished("new", "other", 0)
}

func TestAQueueWithoutGroupsMoves(t *testing.T) { fleettest.Run(t, testAQueueWithoutGroupsMoves) }

func testAQueueWithoutGroupsMoves(t *testing.T) {
	p := newMovers(t, "", "")
	p.do("queue create bare --partitions 2")
	p.send("bare", 1500, "--key k")
	p.do("send bare later --delay 1h")
	p.prints(moved(1501), "message move bare --all --to-queue new")
	require.Equal(t, numberedBodies(1500), p.take("new", "w", 1500, ""))
	p.unfinished("new", "w", 1)
	p.prints(`^[^\n]*\n$`, "browse bare")
	p.prints(`^[^\n]*\n$`, "group list bare")
}

func TestAMoveWaitsForALeasedMessage(t *testing.T) {
	for _, end := range []string{"ack", "release", "take-held"} {
		fleettest.Case(t, end, func(t *testing.T) {
			p := newMovers(t, "--ordering key", "--ordering key")
			p.send("q", 3, "--key slow")
			d := p.lease("q", "w")
			p.do("send q other --key other")
			p.prints(`\n4 +20 +1 +0\n`, moveAll+" --dry-run")
			p.prints(`(?s)^MOVED\n1\n.*continues in the fleet.*message 0:1 is leased to consumer "slow"`, moveAll)
			require.Equal(t, []string{"other"}, p.take("new", "w", 1, ""))
			p.unfinished("new", "w", 0)

			want := numberedBodies(3)
			switch end {
			case "ack":
				_, err := p.f.Client.Ack(t.Context(), "q", "w", d.Receipt)
				require.NoError(t, err)
				want = want[1:]
			case "release":
				p.do("message retry q --group w --all --take-held")
			default:
				p.prints(`MUTATION_FENCED.*move \d+ is moving messages of the same group`, moveAll+" --take-held")
				p.prints(` cancelled +1 +4 `, "message move-cancel q")
				p.prints(moved(3), moveAll+" --take-held")
			}
			p.await(`^[^\n]*\n[^\n]* completed `, "message move-status q")
			require.Equal(t, want, p.take("new", "w", len(want), ""))
			p.unfinished("new", "w", 0)
			p.unfinished("q", "w", 0)
		})
	}
}

func TestAMoveDropsNothing(t *testing.T) { fleettest.Run(t, testAMoveDropsNothing) }

func testAMoveDropsNothing(t *testing.T) {
	p := newMovers(t, "", "--max-messages 20 --overflow drop-oldest")
	p.send("q", 50, "")
	p.prints(`has room for about 19 of the 50 messages`, moveAll+" --dry-run")
	p.do(moveAll + " --detach")
	p.await(` running +19 +50 .*QUEUE_FULL`, "message move-status q")
	p.prints(` cancelled +19 +50 `, "message move-cancel q")
	p.unfinished("q", "w", 31)
	p.do(moveAll + " --detach")
	require.Equal(t, numberedBodies(50), p.take("new", "w", 50, ""))
	p.prints(`^[^\n]*\n[^\n]* completed +31 +31 `, "message move-status q --follow")
}

func TestAMoveLeavesWhatIsTooLarge(t *testing.T) { fleettest.Run(t, testAMoveLeavesWhatIsTooLarge) }

func testAMoveLeavesWhatIsTooLarge(t *testing.T) {
	p := newMovers(t, "", "--max-body-bytes 1024")
	p.typed("send q --lines --key k", "first\n"+strings.Repeat("x", 2000)+"\nlast\n")
	p.do("send q other")
	p.prints(`\n4 +2014 +0 +1\n`, moveAll+" --dry-run")
	p.prints(`^MOVED\n2\n.*TOO_LARGE.*message 0:2 has 2001 bytes`, moveAll)
	require.Equal(t, []string{"first", "other"}, p.take("new", "w", 2, ""))
	p.do("queue configure new --max-body-bytes 4096")
	p.prints(moved(2), moveAll)
}

func TestAMoveKeepsItsRate(t *testing.T) { fleettest.Run(t, testAMoveKeepsItsRate) }

func testAMoveKeepsItsRate(t *testing.T) {
	p := newMovers(t, "", "")
	p.send("q", 200, "")
	began := time.Now()
	p.prints(moved(99), "message move q --group w --text m00 --to-queue new --rate 20 --to-group w")
	require.InDelta(t, 5*time.Second, time.Since(began), float64(time.Second))
	p.do(moveAll + " --rate 1 --detach")
	p.do("queue delete new")
	p.prints(` failed .*the target queue new was deleted`, "message move-status q --follow")
}

func TestBadMovesAreRefused(t *testing.T) { fleettest.Run(t, testBadMovesAreRefused) }

func testBadMovesAreRefused(t *testing.T) {
	p := newMovers(t, "--partitions 2", "")
	p.send("q", 1, "")
	for flags, says := range map[string]string{
		"--group w --all":                                  "name the target",
		"--group w --to-queue new":                         "or give --all",
		"--group w --all --to-queue new --keep-dead":       "--keep-dead needs --to-group",
		"--group w --all --to-queue q":                     "name another queue, or another group",
		"--group w --all --to-group w":                     "name another queue, or another group",
		"--group w --all --to-queue none":                  "UNKNOWN_QUEUE",
		"--group w --all --to-queue new --to-group none":   "UNKNOWN_GROUP",
		"--group none --all --to-queue new":                "UNKNOWN_GROUP",
		"--all --to-queue new":                             "UNKNOWN_GROUP",
		"--group w 1 --to-queue new":                       "addresses belong to one partition",
		"--group w --all --to-queue new --partition 2":     "UNKNOWN_PARTITION",
		"--group w --state finished --to-queue new":        "a finished message cannot move",
		"--group w --state ready --to-queue new --dry-run": "name both states",
		"--group w 0:1 1:1 --to-queue new --detach":        "--detach cannot be combined",
	} {
		p.prints(says, "message move q "+flags)
	}
	p.prints(`^ID[^\n]*\n$`, "message move-status q")
	p.unfinished("q", "w", 1)
}

func TestAMoveStaysInItsTenant(t *testing.T) { fleettest.Run(t, testAMoveStaysInItsTenant) }

func testAMoveStaysInItsTenant(t *testing.T) {
	p := newMovers(t, "", "")
	p.do("tenant create team")
	p.do("queue create team/q")
	p.do("send team/q m")
	p.prints("UNKNOWN_QUEUE", "message move team/q --all --to-queue new")
	p.prints(`^tierq: .*team.*default`, "message move team/q --all --to-queue default/new")
	p.do("queue create team/new")
	p.prints(moved(1), "message move team/q --all --to-queue team/new")
	p.prints(`^[^\n]*\n1 `, "browse team/new")
	p.unfinished("new", "w", 0)
}
