//go:build linux

package measure

import (
	"context"
	"flag"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"text/tabwriter"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/test/internal/account"
	"github.com/tierq/tierq/test/internal/rig"
	"github.com/tierq/tierq/test/internal/sqsuser"
)

var (
	sqsCostFlag    = flag.Int("sqs", 0, "rounds of TestSQSCost, which does not run without")
	sqsProfileFlag = flag.String("sqs-profile", "", "a directory for CPU profiles of the called host in TestSQSCost")
)

var costActions = [...]string{"SendMessageBatch", "ReceiveMessage", "DeleteMessageBatch"}

// costSide is one API at one number of connections. A wave sends so many batches, receives them, and deletes them.
type costSide struct {
	name                        string
	api                         batchAPI
	connections, waves, batches int
	rounds                      [len(costActions)][]costFigures
}

type costFigures struct{ rate, p50Ms, p99Ms float64 }

// TestSQSCost makes the same calls over SQS and over tierq.v1 in turns, and prints the medians. The called host leads
// both queues and is their home, so that no forwarding hides the cost of an API.
func TestSQSCost(t *testing.T) {
	if *sqsCostFlag == 0 {
		t.Skip("a measurement: run `make measure NAME=bench-sqs`")
	}
	f := rig.NewFleet(t, 3, 0)
	h, c := f.Hosts[0], f.Client(client.Options{})
	f.CreateQueue(c, "native", nil)
	f.CreateGroup(c, &tierqv1.CreateGroupRequest{
		Queue: "native", Name: rig.SQSGroup, Config: &tierqv1.GroupConfig{MaxInFlight: 120_000}, // as SQS sets it
	})
	pair := func(connections, waves, batches int) []*costSide {
		sides := []*costSide{
			{name: "sqs", api: newSQSBatches(t, sqsuser.NewCaller(t, h.API, connections), "sqs")},
			{name: "native", api: nativeBatches{sqsuser.NewCaller(t, h.API, connections), "native"}},
		}
		for _, s := range sides {
			s.connections, s.waves, s.batches = connections, waves, batches
		}
		return sides
	}
	one, many := pair(1, 5, 100), pair(64, 3, 1280)
	placeAll := gather(f, c, "sqs", "native")
	if moto := startMoto(t); moto != nil {
		one = append(one, &costSide{name: "moto", api: moto, connections: 1, waves: 3, batches: 10})
	}
	for _, s := range slices.Concat(one, many) { // Connects and warms up.
		require.NoError(t, s.wave(t.Context(), new([len(costActions)]timings)), s.name)
	}
	for round := range *sqsCostFlag {
		sides := slices.Concat(one, many)
		if round%2 == 1 {
			slices.Reverse(sides)
		}
		for _, s := range sides {
			placeAll()
			require.NoError(t, s.round(t.Context()), s.name)
		}
	}
	printSQSCost(one, many)
	if *sqsProfileFlag != "" {
		for _, s := range many {
			s.profile(t, h)
		}
	}
}

// gather gives the first host two queues, and returns a function that does so again. The other hosts get an idle queue
// each, because the fleet would otherwise even out the leaders.
func gather(f *rig.Fleet, c *client.Client, a, b string) (again func()) {
	at := map[string]*rig.Host{a: f.Hosts[0], b: f.Hosts[0]}
	for _, h := range f.Hosts[1:] {
		idle := fmt.Sprint("idle", h.ID)
		f.CreateQueue(c, idle, nil)
		f.CreateGroup(c, &tierqv1.CreateGroupRequest{Queue: idle, Name: rig.SQSGroup})
		at[idle] = h
	}
	again = func() {
		for queue, h := range at {
			f.MoveLeaderAndHome(c, queue, h, h)
		}
	}
	for range 2 {
		again()
		<-time.After(6 * time.Second) // A host follows its last plan of leaders for 5 s.
	}
	return again
}

// timings collects the calls of one action.
type timings struct {
	total time.Duration
	mu    sync.Mutex
	calls []time.Duration
}

// run makes n calls on so many connections.
func (m *timings) run(connections, n int, call func(i int) error) error {
	var next atomic.Int64
	var workers errgroup.Group
	began := time.Now()
	for range connections {
		workers.Go(func() error {
			for i := int(next.Add(1)) - 1; i < n; i = int(next.Add(1)) - 1 {
				called := time.Now()
				if err := call(i); err != nil {
					return err
				}
				took := time.Since(called)
				m.mu.Lock()
				m.calls = append(m.calls, took)
				m.mu.Unlock()
			}
			return nil
		})
	}
	err := workers.Wait()
	m.total += time.Since(began)
	return err
}

func (m *timings) figures() costFigures {
	slices.Sort(m.calls)
	at := func(percent int) float64 { return m.calls[len(m.calls)*percent/100].Seconds() * 1000 }
	return costFigures{float64(len(m.calls)*costBatch) / m.total.Seconds(), at(50), at(99)}
}

func (s *costSide) wave(ctx context.Context, m *[len(costActions)]timings) error {
	if err := m[0].run(s.connections, s.batches, func(int) error { return s.api.send(ctx) }); err != nil {
		return err
	}
	receipts := make([][]string, s.batches)
	err := m[1].run(s.connections, s.batches, func(i int) (err error) {
		receipts[i], err = s.api.receive(ctx)
		return err
	})
	if err != nil {
		return err
	}
	all := slices.Concat(receipts...)
	if err := s.receiveRest(ctx, &all, &m[1]); err != nil {
		return err
	}
	return m[2].run(s.connections, s.batches, func(i int) error {
		return s.api.remove(ctx, all[i*costBatch:][:costBatch])
	})
}

// receiveRest gets the messages that short answers have left. The time counts against the rate.
func (s *costSide) receiveRest(ctx context.Context, all *[]string, m *timings) error {
	began := time.Now()
	for len(*all) < s.batches*costBatch {
		more, err := s.api.receive(ctx)
		if err != nil || time.Since(began) > rig.ReadyWithin {
			return fmt.Errorf("%d of %d messages have come: %v", len(*all), s.batches*costBatch, err)
		}
		*all = append(*all, more...)
	}
	m.total += time.Since(began)
	return nil
}

func (s *costSide) round(ctx context.Context) error {
	var m [len(costActions)]timings
	for range s.waves {
		if err := s.wave(ctx, &m); err != nil {
			return err
		}
	}
	for action := range m {
		s.rounds[action] = append(s.rounds[action], m[action].figures())
	}
	return nil
}

func (s *costSide) median(action int) costFigures {
	var rates, p50s, p99s []float64
	for _, r := range s.rounds[action] {
		rates, p50s, p99s = append(rates, r.rate), append(p50s, r.p50Ms), append(p99s, r.p99Ms)
	}
	return costFigures{account.MiddleRound(rates), account.MiddleRound(p50s), account.MiddleRound(p99s)}
}

// profile writes a host's CPU profile of 10 s of waves.
func (s *costSide) profile(t *testing.T, h *rig.Host) {
	var profile []byte
	taken := make(chan error, 1)
	go func() {
		res, err := http.Get("http://" + h.Admin + "/debug/pprof/profile?seconds=10")
		if err == nil {
			profile, err = io.ReadAll(res.Body)
			_ = res.Body.Close()
		}
		taken <- err
	}()
	for len(taken) == 0 {
		require.NoError(t, s.wave(t.Context(), new([len(costActions)]timings)))
	}
	require.NoError(t, <-taken)
	require.NoError(t, os.MkdirAll(*sqsProfileFlag, 0o755))
	require.NoError(t, os.WriteFile(filepath.Join(*sqsProfileFlag, s.name+".pprof"), profile, 0o600))
}

// printSQSCost takes the sides in the order SQS, tierq.v1, moto.
func printSQSCost(one, many []*costSide) {
	w := tabwriter.NewWriter(os.Stdout, 0, 0, 2, ' ', 0)
	row := func(format string, args ...any) { _, _ = fmt.Fprintf(w, format+"\n", args...) }
	row("action\tconnections\tAPI\tmessages/s\tP50 ms\tP99 ms")
	for i, action := range costActions {
		for _, s := range slices.Concat(one, many) {
			m := s.median(i)
			row("%s\t%d\t%s\t%.0f\t%.2f\t%.2f", action, s.connections, s.name, m.rate, m.p50Ms, m.p99Ms)
		}
	}
	row("\nSQS beside native\trate at 64\tP99 at 64\tP50 at 1")
	row("target\t>= 60 %%\t<= 2 x\t<= +0.5 ms")
	for i, action := range costActions {
		sqs, native := many[0].median(i), many[1].median(i)
		row("%s\t%.0f %%\t%.2f x\t%+.2f ms", action, 100*sqs.rate/native.rate, sqs.p99Ms/native.p99Ms,
			one[0].median(i).p50Ms-one[1].median(i).p50Ms)
	}
	if len(one) > 2 {
		row("\nsends at 1 connection: %.1f x moto's (target >= 5 x)", one[0].median(0).rate/one[2].median(0).rate)
	}
	_ = w.Flush()
}
