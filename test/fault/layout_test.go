//go:build linux && integration

package fault

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/code"
	"github.com/tierq/tierq/test/internal/rig"
)

var crowdFlag = flag.Int("crowd", 0, "queues of TestFaultLayouts and TestFaultRepair, which then need a quiet "+
	"machine; 0: a few")

func crowdSize(few int) int {
	if *crowdFlag > 0 {
		return *crowdFlag
	}
	return few
}

// stepKind is a step of a move that exchanges a replica, adds one, or drops one.
type stepKind struct{ move, step string }

func kindOf(m *tierqv1.ReplicaMove) stepKind {
	switch {
	case m.FromHost == 0:
		return stepKind{"more", m.Step}
	case m.ToHost == 0:
		return stepKind{"less", m.Step}
	}
	return stepKind{"exchange", m.Step}
}

// layoutTour is 2 + 1 → 3 → 5 → 2 + 1, with every kind of step that each change has.
var layoutTour = []struct {
	replicas, witnesses uint32
	steps               []stepKind
}{
	{3, 0, []stepKind{{"exchange", "add"}, {"exchange", "catch-up"}, {"exchange", "leave"}, {"exchange", "remove"}}},
	{5, 0, []stepKind{{"more", "add"}, {"more", "catch-up"}}},
	{2, 1, []stepKind{{"less", "yield"}, {"less", "clear"},
		{"exchange", "add"}, {"exchange", "leave"}, {"exchange", "remove"}}},
}

// TestFaultLayouts takes queues with backlogs through all layouts under load: once undisturbed, and once with a kill at
// each kind of step. A few queues are too quick for every step to be seen; the scenario files crash at each.
func TestFaultLayouts(t *testing.T) {
	rig.NeedsProcesses(t)
	if *crowdFlag == 0 {
		t.Parallel()
	}
	config := fmt.Sprintf(fetchesEarly, "64MiB")
	f := rig.StartConfigured(t, 2, config)
	w := newCrowd(f, crowdSize(5), func(int, *tierqv1.CreateQueueRequest) {})
	for range 3 {
		h, token := f.LayHost("full"), filepath.Join(t.TempDir(), "token")
		require.NoError(t, os.WriteFile(h.Config, []byte(config+f.YAML(h)), 0o600))
		f.Command(f.Hosts[0], "host", "token", "--file", token)
		f.Command(f.Hosts[0], "host", "join", "--config", h.Config, "--token-file", token)
		h.Restart()
	}
	w.awaitRest("the catalog has five voters")

	for _, stop := range layoutTour {
		began := time.Now()
		w.change(stop.replicas, stop.witnesses, nil)
		worst := w.slowest(began, time.Now())
		t.Logf("to %d + %d in %v; the slowest publish took %v (%s), %.2f times the target of 1 s", stop.replicas,
			stop.witnesses, time.Since(began).Round(time.Second), worst.took.Round(time.Millisecond), worst.queue,
			worst.took.Seconds())
	}
	refused := func(c code.Code) (n float64) {
		for _, h := range f.Full() {
			n += h.Series(fmt.Sprintf("tierq_refusals_total{code=%q}", c))
		}
		return n
	}
	t.Logf("%v publishes were repeated after a commit that took over 500 ms", refused(code.ReadOnlyDegraded))
	if *crowdFlag > 0 { // Beside other tests, a busy machine may put a replica out of sync.
		require.Zero(t, refused(code.InSyncNotEnough), "refusals of strict queues")
	}

	for i, stop := range layoutTour {
		if i == len(layoutTour)-1 { // The fleet returns to its first hosts, and so must the catalog.
			for _, h := range f.Hosts[3:] {
				f.Command(f.Hosts[0], "host", "drain", fmt.Sprint(h.ID), "--no-wait")
			}
		}
		if unseen := w.change(stop.replicas, stop.witnesses, stop.steps); *crowdFlag > 0 {
			require.Empty(t, unseen, "steps without a kill")
		}
	}
	for _, h := range f.Hosts[3:] {
		f.Command(f.Hosts[0], "host", "drain", fmt.Sprint(h.ID))
		h.EndedBy(func() { f.Command(f.Hosts[0], "host", "remove", fmt.Sprint(h.ID)) })
		h.Gone = true
	}
	w.finish()
	f.Hosts[0].Kill()
	rig.Eventually(t, rig.ReadyWithin, "the witness votes in the catalog again", func() error {
		_, err := w.admin.CreateQueue(t.Context(), &tierqv1.CreateQueueRequest{Name: "later"})
		return err
	})
}

// change gives all queues a layout, and kills a host of a move at each of some steps. It returns the steps not seen.
func (w *crowd) change(replicas, witnesses uint32, killAt []stepKind) (unseen []stepKind) {
	t := w.t
	res, err := w.admin.ChangeFleetLayout(t.Context(), &tierqv1.LayoutChange{Replicas: replicas, Witnesses: witnesses})
	require.NoError(t, err)
	require.Len(t, w.queues, int(res.Queues))
	unseen, random := slices.Clone(killAt), rig.NewRand(t)
	look := func() error {
		res, err := w.admin.ChangeFleetLayout(t.Context(), nil)
		w.burstAt(res.GetMoves())
		for _, m := range res.GetMoves() {
			if at := slices.Index(unseen, kindOf(m)); at >= 0 {
				hosts := []uint64{m.FromHost, m.ToHost, w.leaderOf(m)}
				hosts = slices.DeleteFunc(hosts, func(id uint64) bool { return id == 0 })
				victim := w.f.Host(hosts[random.IntN(len(hosts))])
				victim.Kill()
				t.Logf("kill -9 of host %d at %v of %s/%d, from host %d to %d", victim.ID, unseen[at],
					m.Queue, m.Partition, m.FromHost, m.ToHost)
				unseen = slices.Delete(unseen, at, at+1)
				victim.Restart()
				return rig.ErrNotYet
			}
		}
		if err == nil && res.PartitionsLeft > 0 {
			err = fmt.Errorf("%v", res)
		}
		return err
	}
	rig.Eventually(t, 10*rig.ReadyWithin, "the change has ended", func() error {
		if len(unseen) == 0 {
			<-time.After(100 * time.Millisecond) // The hosts need the CPU.
		}
		return look()
	})
	w.awaitRest("all partitions have the layout")
	w.goesOn()
	return unseen
}

// leaderOf returns the host that leads a move's partition; 0 if that is not known at once.
func (w *crowd) leaderOf(m *tierqv1.ReplicaMove) uint64 {
	q := w.named(m.Queue)
	res, err := q.c.LocateQueue(w.t.Context(), q.name)
	if err != nil {
		return 0
	}
	return res.Partitions[m.Partition].LeaderHost
}
