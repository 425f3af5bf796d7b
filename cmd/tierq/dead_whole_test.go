package main

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"connectrpc.com/connect"
	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"github.com/tierq/tierq/internal/fleettest"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/api/tierq/v1/tierqv1connect"
)

func (p postOffice) sqs(action, request string) {
	p.Helper()
	r, err := http.NewRequestWithContext(p.Context(), http.MethodPost, "http://"+p.f.Addr, strings.NewReader(request))
	require.NoError(p, err)
	r.Header = http.Header{"Content-Type": {"application/x-amz-json-1.0"}, "X-Amz-Target": {"AmazonSQS." + action}}
	answer, err := http.DefaultClient.Do(r)
	require.NoError(p, err)
	require.NoError(p, answer.Body.Close())
	require.Equal(p, http.StatusOK, answer.StatusCode, action)
}

// startMove starts a move task of SQS. Its source must be the dead-letter queue of some queue of SQS.
func (p postOffice) startMove(source string) {
	arn := "arn:aws:sqs:us-east-1:000000000000:" + source
	policy := fmt.Sprintf(`{"deadLetterTargetArn":%q,"maxReceiveCount":1}`, arn)
	p.sqs("CreateQueue", fmt.Sprintf(`{"QueueName":"to-%s","Attributes":{"RedrivePolicy":%q}}`, source, policy))
	p.sqs("StartMessageMoveTask", fmt.Sprintf(`{"SourceArn":%q}`, arn))
}

// only waits until a queue stores one message, and returns it.
func (p postOffice) only(queue string) (m *tierqv1.BrowsedMessage) {
	p.Helper()
	require.Eventually(p, func() bool {
		out, _ := p.f.Client.Browse(p.Context(), &tierqv1.BrowseRequest{Queue: queue})
		if len(out.GetMessages()) == 1 {
			m = out.Messages[0]
		}
		return m != nil
	}, time.Minute, 10*time.Millisecond, queue)
	return m
}

// buryAll returns when the messages have left the group.
func (p postOffice) buryAll(queue, group string) {
	p.Helper()
	p.do("message bury " + queue + " --all --group " + group)
	p.await(`^ADDRESS[^\n]*\n(tierq: .*\n)?$`, "dead list "+queue+" --group "+group)
}

func requireEveryField(t *testing.T, m proto.Message, but ...string) {
	fields := m.ProtoReflect().Descriptor().Fields()
	for i := range fields.Len() {
		f := fields.Get(i)
		require.True(t, m.ProtoReflect().Has(f) || slices.Contains(but, string(f.Name())), "set %s", f.FullName())
	}
}

func TestALetterComesBackAsItWas(t *testing.T) {
	back := func(p postOffice) { p.prints(redriven(1, 0), "dead redrive q --group w --all") }
	throughChain := func(p postOffice) {
		p.do("queue create last")
		p.do("group create dead w --dead-letter-queue last")
		p.buryAll("q", "w")
		p.buryAll("dead", "w")
	}
	for name, route := range map[string]struct {
		deadFlags string
		travel    func(postOffice)
	}{
		"in the group": {"", func(p postOffice) {
			p.do("group configure q w --dead-letter-queue=")
			p.do("message bury q --all --group w")
			back(p)
		}},
		"dead-letter queue": {"--ordering key --ttl 1h", func(p postOffice) { p.buryAll("q", "w"); back(p) }},
		"chain": {"", func(p postOffice) {
			throughChain(p)
			p.prints(redriven(1, 0), "dead redrive dead --group w --all")
			back(p)
		}},
		"move task": {"", func(p postOffice) { p.buryAll("q", "w"); p.startMove("dead") }},
		"chain of move tasks": {"", func(p postOffice) {
			throughChain(p)
			p.startMove("last")
			p.only("dead")
			p.startMove("dead")
		}},
	} {
		fleettest.Case(t, name, func(t *testing.T) {
			p := newPostOffice(t, "--ttl 3s", route.deadFlags)
			m := &tierqv1.OutMessage{
				Body: []byte("b"), Key: []byte("k"), DelayMs: 86_400_000, TtlMs: 7_200_000, DedupId: []byte("id"),
				Seq: 1, Priority: 7, Headers: []*tierqv1.Header{
					{Name: "tierq-dead-own", Value: []byte("1")}, {Name: "h", Value: []byte{0xff}},
					{Name: "tierq-first-own", Value: []byte("2")}, {Name: "h"},
				},
			}
			requireEveryField(t, m, "body_text", "due_unix_ms", "delay_is_fallback") // other spellings
			queues := tierqv1connect.NewQueueServiceClient(http.DefaultClient, "http://"+p.f.Addr)
			_, err := queues.Publish(t.Context(), connect.NewRequest(
				&tierqv1.PublishRequest{Queue: "q", ProducerId: 5, Messages: []*tierqv1.OutMessage{m}}))
			require.NoError(t, err)
			want := p.only("q")
			requireEveryField(t, want, "partition", "unmatched", "idempotency_key", "history")
			p.do("queue configure q --max-delay 1h")

			route.travel(p)
			got := p.only("q")
			if name != "in the group" { // The return is another publish.
				want.IdempotencyKey = fmt.Sprint("q/0/1@", want.PublishedUnixMs)
				want.Address, want.PublishedUnixMs, want.ProducerId, want.Seq = 2, got.PublishedUnixMs, 0, 0
			}
			require.True(t, proto.Equal(want, got), "%v\n%v", want, got)
			p.prints(`\nw +1 +0 +0 +0 +1 `, "group lag q")
		})
	}
}

func TestReturningLettersDropNothing(t *testing.T) {
	for _, byMove := range []bool{false, true} {
		fleettest.Case(t, fmt.Sprint("move task ", byMove), func(t *testing.T) {
			p := newPostOffice(t, "", "")
			p.bury("q", "w", 25, "no", "")
			p.do("queue configure q --max-messages 10 --overflow drop-oldest")
			p.typed("send q --lines", strings.Repeat("live\n", 5))
			p.prints("room for about 5 of the 25 moved dead letters", "dead redrive q --group w --all --dry-run")
			if byMove {
				p.startMove("dead")
			} else {
				p.await(` running +5 +0 +25 .*QUEUE_FULL.* drops nothing`, "dead status q "+p.start("--all"))
			}
			p.await(`\nw +10 `, "group lag q")
			require.ElementsMatch(t, append(slices.Repeat([]string{"live"}, 5), numberedBodies(25)...),
				p.take("q", "w", 30, ""))
		})
	}
}

func TestLettersReturnInTheOrderOfTheirKey(t *testing.T) {
	for name, scatter := range map[string]func(postOffice){
		"parked": func(p postOffice) {
			p.do("queue configure dead --max-messages 10")
			p.do("message bury q --group w --all")
			p.await("dead-letters-parked", "group explain q w")
		},
		"in both places by turns": func(p postOffice) {
			p.do("message bury q 9 10 15 --group w")
			p.do("message bury q 2 3 --group w")
			p.await(`^[^\n]*\ntierq: 5 more`, "dead list q --group w")
			p.do("group configure q w --dead-letter-queue=")
			p.do("message bury q --group w --all")
		},
		"in several partitions": func(p postOffice) {
			for i := range 3 {
				p.do(fmt.Sprintf("message bury q %d %d --group w", 1+i, 10-i))
				p.do(fmt.Sprintf("queue grow dead --partitions %d", 2+i))
			}
			p.buryAll("q", "w")
		},
	} {
		fleettest.Case(t, name, func(t *testing.T) {
			p := newPostOffice(t, "--ordering key", "")
			p.typed("send q --lines --key k", strings.Join(numberedBodies(20), "\n")+"\n")
			scatter(p)
			p.prints(redriven(20, 0), "dead redrive q --group w --all --dead-letter-queue dead")
			p.f.Stop(1) // The order must not rest on the home's memory.
			p.f.Start(1)
			require.Equal(t, numberedBodies(20), p.take("q", "w", 20, ""))
			p.unfinished("q", "w", 0)
		})
	}
}

func TestNoLetterPassesAParkedOneOfItsKey(t *testing.T) {
	fleettest.Run(t, testNoLetterPassesAParkedOneOfItsKey)
}

func testNoLetterPassesAParkedOneOfItsKey(t *testing.T) {
	p := newPostOffice(t, "--ordering key", "--max-messages 1")
	p.do("send dead foreign")
	p.typed("send q --lines --key k", strings.Join(numberedBodies(20), "\n")+"\n")
	p.do("send q free --key other")
	p.do("message bury q --group w --all")
	p.prints(`^REDRIVEN +SKIPPED\n1 +20\ntierq: 20 dead letters are parked, .* QUEUE_FULL, .*doctor q.*\n$`,
		"dead redrive q --group w --all --timeout 1m")
	require.Equal(t, []string{"free"}, p.take("q", "w", 1, ""))
}

func TestARedriveTakesParkedLettersWithoutKeyOrder(t *testing.T) {
	fleettest.Run(t, testARedriveTakesParkedLettersWithoutKeyOrder)
}

func testARedriveTakesParkedLettersWithoutKeyOrder(t *testing.T) {
	p := newPostOffice(t, "", "--max-messages 2")
	p.typed("send q --lines", strings.Join(numberedBodies(5), "\n")+"\n")
	p.do("message bury q --group w --all")
	p.await("dead-letters-parked", "group explain q w")
	p.prints(redriven(5, 0), "dead redrive q --group w --all --timeout 1m")
	require.ElementsMatch(t, numberedBodies(5), p.take("q", "w", 5, ""))
}

func TestRestoredLettersReachTheirDeadLetterQueue(t *testing.T) {
	fleettest.Run(t, testRestoredLettersReachTheirDeadLetterQueue)
}

func testRestoredLettersReachTheirDeadLetterQueue(t *testing.T) {
	p, dir := newPostOffice(t, "", "--max-messages 2"), t.TempDir()+"/backup"
	p.typed("send q --lines", strings.Join(numberedBodies(5), "\n")+"\n")
	p.do("message bury q --group w --all")
	p.await("dead-letters-parked", "group explain q w")
	require.NotContains(t, p.do("snapshot save --all "+dir), "may lack")
	require.NotContains(t, p.do("snapshot restore --replace --queue dead "+dir), "go to the live queue")
	p.prints("go to the live queue dead", "snapshot restore --replace --queue q "+dir)
	p.do("queue configure dead --max-messages 100")
	require.Equal(t, numberedBodies(5), p.take("dead", "", 5, ""))
	p.do("snapshot restore --queue q --as beside " + dir)
	require.Equal(t, numberedBodies(5)[2:], p.take("dead", "", 3, ""))
}
