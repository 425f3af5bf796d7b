package swarm

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

var mebibyte = strings.Repeat("x", 1<<20)

// Each mishap strikes at each call of a round. The fleet must reach the right verdict unasked, and no other.
func TestRoundSurvivesMishaps(t *testing.T) {
	t.Parallel()
	mishaps := map[string]func(*fleet){
		"leader lost": func(f *fleet) {
			f.host(1).stop()
			f.locked(func() { f.leader = 3 })
			f.pass(2 * time.Minute)
			f.host(1).start()
		},
		"lead moves":       func(f *fleet) { f.locked(func() { f.leader = 3 }) },
		"leader restarts":  func(f *fleet) { f.host(1).restart() },
		"suspect restarts": func(f *fleet) { f.host(2).restart() },
		"third restarts":   func(f *fleet) { f.host(3).restart() },
		"suspect cut off": func(f *fleet) {
			f.locked(func() { f.host(2).absent = "the host is silent" })
			f.pass(time.Minute)
			f.locked(func() { f.host(2).absent = "" })
		},
		"disks full": func(f *fleet) {
			for _, h := range f.hosts {
				f.locked(func() { h.lowSpace = true })
				require.NoError(f.t, os.MkdirAll(h.dir+"/next", 0o700)) // fails each write of a record
			}
		},
	}
	steps := map[bool][]string{
		false: {opDigest, opInspect, "conclude done"},
		true:  {opDigest, opInspect, "conclude diff", opNodes, opPage, opValues, opSaveEvidence, "conclude done"},
	}
	for name, mishap := range mishaps {
		for wrong, steps := range steps {
			for _, step := range steps {
				t.Run(fmt.Sprintf("%s/%s/wrong=%v", name, step, wrong), func(t *testing.T) {
					inFleet(t, 3, AuditOptions{}, func(f *fleet) { surviveMishap(f, mishap, step, wrong) })
				})
			}
		}
	}
}

func surviveMishap(f *fleet, mishap func(*fleet), step string, wrong bool) {
	if wrong {
		changed(1)(f, 2)
	}
	reached := make(chan struct{})
	var once sync.Once
	f.locked(func() {
		f.onCall = func(_ uint64, q request) error {
			if q.Op == step || q.Report != nil && q.Op+" "+string(q.Report.Phase) == step {
				once.Do(func() { close(reached) })
				<-time.After(time.Second)
			}
			return nil
		}
	})
	f.host(1).audit.Check(theShard)
	<-reached
	f.pass(time.Millisecond)
	f.publish(theShard, 100, 1, "later")
	mishap(f)
	f.pass(interval / 2)
	for _, h := range f.hosts {
		r := f.replica(h.id)
		require.Equal(f.t, wrong && h.id == 2, r.Quarantined)
		require.Equal(f.t, wrong && h.id == 2, r.heal)
		require.Zero(f.t, r.serving)
		require.NotZero(f.t, f.history(h.id).Compared)
		require.Zero(f.t, h.audit.Stats().Snapshots)
	}
	f.locked(func() {
		for _, r := range f.rounds {
			require.True(f.t, wrong || !r.Verdict.alarms(), summary(r))
		}
	})
}

func TestIsolationComesBeforeTheDiffAndHealAfter(t *testing.T) {
	inFleet(t, 3, AuditOptions{}, func(f *fleet) {
		changed(1)(f, 2)
		f.onCall = func(_ uint64, q request) error {
			if q.Op == opNodes || q.Op == opSaveEvidence {
				assert.True(f.t, f.replica(2).Quarantined)
				assert.False(f.t, f.replica(2).heal)
			}
			return nil
		}
		f.check()
		require.Len(f.t, f.wire[opSaveEvidence], 2)
		f.host(2).stop()
		require.Len(f.t, f.evidence().Differences, 1, "without the wrong replica's host")
	})
}

func TestUnconfirmedVerdictSaysSo(t *testing.T) {
	inFleet(t, 3, AuditOptions{}, func(f *fleet) {
		changed(1)(f, 2)
		f.onCall = func(to uint64, q request) error {
			if to == 2 && q.Op == opConclude {
				return errors.New("lost")
			}
			return nil
		}
		require.Contains(f.t, f.check().Replicas[1].Reason, "did not confirm")
	})
}

func TestReadsArePacedAndSmallShardsGoFirst(t *testing.T) {
	inFleet(t, 2, AuditOptions{ReadBytesPerSecond: 1 << 20}, func(f *fleet) {
		f.publish(theShard, 100, 2, mebibyte)
		f.create(3)
		f.publish(3, 1, 40, mebibyte)
		a, began := f.host(1).audit, time.Now()
		large := a.Check(3)
		ctx, cancel := context.WithTimeout(f.t.Context(), 10*time.Second)
		defer cancel()
		progress, _ := a.Await(ctx, 3, large.Round)
		require.Equal(f.t, PhaseDigest, progress.Phase)
		require.InDelta(f.t, 10<<20, progress.Replicas[1].ReadBytes, 2<<20)
		require.Equal(f.t, large.Round, a.Check(3).Round, "a second caller joins")

		require.Equal(f.t, VerdictEqual, f.check().Verdict)
		require.InDelta(f.t, 12.5, time.Since(began).Seconds(), 1)
		require.Equal(f.t, VerdictEqual, f.await(1, large).Verdict)
		require.InDelta(f.t, 42, time.Since(began).Seconds(), 1)
	})
}

func TestSnapshotsAreBounded(t *testing.T) {
	inFleet(t, 3, AuditOptions{ReadBytesPerSecond: 1 << 20, SnapshotHold: 8 * time.Second}, func(f *fleet) {
		var begun []Report
		for i := range uint64(maxSnapshots + 1) {
			f.create(10 + i)
			f.publish(10+i, 1, 12, mebibyte)
			begun = append(begun, f.host(i%3+1).audit.Check(10+i))
			f.pass(time.Millisecond)
		}
		require.Equal(f.t, maxSnapshots, f.host(1).audit.Stats().Snapshots)
		require.Equal(f.t, errBusy.Error(), f.await(2, begun[maxSnapshots]).Replicas[0].Reason)
		f.pass(8 * time.Second)
		require.Zero(f.t, f.host(1).audit.Stats().Snapshots)
		r := f.await(1, begun[0])
		require.Equal(f.t, VerdictNotCompared, r.Verdict)
		require.Equal(f.t, errTooSlow.Error(), r.Replicas[1].Reason)
	})
}

func TestReplayedCheckpointsGiveWay(t *testing.T) {
	inFleet(t, 2, AuditOptions{}, func(f *fleet) {
		for shard := uint64(10); shard < 30; shard++ {
			f.create(shard)
			_, err := f.host(1).Propose(f.t.Context(), shard, 1)
			require.NoError(f.t, err)
			f.pass(time.Millisecond)
			require.LessOrEqual(f.t, f.host(1).audit.Stats().Snapshots, maxSnapshots)
		}
		require.Equal(f.t, VerdictEqual, f.check().Verdict)
	})
}

func TestSlowInspectionLeavesTimeForTheDiff(t *testing.T) {
	inFleet(t, 2, AuditOptions{ReadBytesPerSecond: 1 << 20, SnapshotHold: 30 * time.Second}, func(f *fleet) {
		f.publish(theShard, BucketAddresses, 20, mebibyte)
		changed(1)(f, 2)
		require.Contains(f.t, f.check().Replicas[0].Reason, "the invariants were not checked")
		require.Len(f.t, f.evidence().Differences, 1)
	})
}

func TestCheckTakesAnotherCheckpointIfOneWasMissed(t *testing.T) {
	inFleet(t, 2, AuditOptions{}, func(f *fleet) {
		var once sync.Once
		f.onCall = func(uint64, request) error {
			once.Do(func() {
				f.publish(theShard, 100, 1, "later")
				f.host(2).audit.Installed(theShard)
			})
			return nil
		}
		require.Equal(f.t, VerdictEqual, f.check().Verdict)
		require.Equal(f.t, [2]int{2, 1}, f.counts())
	})
}

func TestCheckWaitsForAFormerLeadersRound(t *testing.T) {
	inFleet(t, 2, AuditOptions{ReadBytesPerSecond: 1 << 20}, func(f *fleet) {
		f.publish(theShard, 100, 10, mebibyte)
		first := f.host(2).audit.Check(theShard)
		f.pass(time.Second)
		require.Equal(f.t, VerdictEqual, f.check().Verdict)
		require.Equal(f.t, VerdictEqual, f.await(2, first).Verdict)
		require.Equal(f.t, [2]int{2, 2}, f.counts())
	})
}
