package swarm

import (
	"maps"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func (h *fakeHost) Unproven() []uint64 {
	if anyUnproven(h.Members(theShard)) {
		return []uint64{theShard}
	}
	return nil
}

func (h *fakeHost) Proven(shard, _, _ uint64) error {
	h.f.locked(func() { h.replicas[shard].Unproven = false })
	return nil
}

// switchTo gives a host's replica another host's state in place.
func (f *fleet) switchTo(host, from uint64) {
	source := f.replica(from)
	f.host(host).audit.Stopped(theShard)
	f.change(host, func(r *fakeReplica) {
		r.pairs, r.Quarantined, r.heal, r.Unproven = maps.Clone(source.pairs), false, false, true
	})
	f.host(host).audit.Installed(theShard)
}

func TestFetchedStateIsProvenAtOnce(t *testing.T) {
	for _, leader := range []string{"", "the host runs an older version"} {
		inFleet(t, 3, AuditOptions{}, func(f *fleet) {
			f.locked(func() { f.host(1).absent = leader })
			f.switchTo(3, 2)
			f.pass(time.Second)
			require.False(f.t, f.replica(3).Unproven)
			f.pass(20 * time.Second)
			require.Equal(f.t, [2]int{1, 1}, f.counts())
		})
	}
}

func TestProofNeedsASecondReplica(t *testing.T) {
	inFleet(t, 2, AuditOptions{}, func(f *fleet) {
		f.host(2).stop()
		f.switchTo(1, 2)
		require.Equal(f.t, VerdictNotCompared, f.check().Verdict)
		f.pass(time.Hour)
		require.True(f.t, f.replica(1).Unproven)
		f.host(2).start()
		f.pass(time.Second)
		require.False(f.t, f.replica(1).Unproven)
	})
}

func TestProofOutlastsTheSnapshotHold(t *testing.T) {
	inFleet(t, 2, AuditOptions{ReadBytesPerSecond: 1 << 20, SnapshotHold: 2 * time.Second}, func(f *fleet) {
		f.publish(theShard, 100, 8, strings.Repeat("x", 1<<20))
		f.switchTo(2, 1)
		f.pass(10 * time.Second)
		require.False(f.t, f.replica(2).Unproven)
	})
}

func TestReplicaIsHealedInPlaceOnceAWeek(t *testing.T) {
	inFleet(t, 3, AuditOptions{}, func(f *fleet) {
		f.set(3, message(1), "other")
		require.Equal(f.t, "divergent: equal equal wrong+heal", summary(f.check()))
		f.switchTo(3, 1)
		f.set(3, message(1), "other")
		f.pass(time.Second)
		require.True(f.t, f.replica(3).Quarantined, "the proof fails")
		f.host(3).restart()
		require.Equal(f.t, "divergent: equal equal wrong", summary(f.check()))
	})
}

func TestVerdictOnTheFormerStateSparesAHealedReplica(t *testing.T) {
	for _, op := range []string{opDigest, opInspect, opPage, opConclude} {
		inFleet(t, 3, AuditOptions{}, func(f *fleet) {
			f.set(3, message(1), "other")
			f.check()
			var once sync.Once
			f.locked(func() {
				f.onCall = func(to uint64, q request) error {
					if to == 3 && q.Op == op {
						once.Do(func() {
							f.switchTo(3, 1)
							s, index, _ := f.host(3).Snapshot(theShard)
							f.host(3).audit.Checkpointed(theShard, index, s) // the replay meets the round's checkpoint
						})
					}
					return nil
				}
			})
			f.check()
			f.pass(time.Minute)
			require.False(f.t, f.replica(3).Quarantined || f.replica(3).Unproven, op)
		})
	}
}

func TestRoundWaitsForTheEndOfARepair(t *testing.T) {
	inFleet(t, 3, AuditOptions{}, func(f *fleet) {
		done := f.host(2).audit.Repairing([]uint64{theShard})
		f.change(2, func(r *fakeReplica) { r.repairedAt, r.Unproven = time.Now().Add(2*time.Second), true })
		f.pass(2 * time.Second)
		done()
		f.pass(2 * time.Second)
		require.False(f.t, f.replica(2).Quarantined, "for damage that was being repaired")
		require.False(f.t, f.replica(2).Unproven)
	})
}

func TestRoundFromBeforeARepairProvesNothing(t *testing.T) {
	inFleet(t, 3, AuditOptions{ReadBytesPerSecond: 1 << 20}, func(f *fleet) {
		f.publish(theShard, 100, 8, strings.Repeat("x", 1<<20))
		f.host(1).audit.Check(theShard)
		f.pass(2 * time.Second)
		done := f.host(2).audit.Repairing([]uint64{theShard})
		f.change(2, func(r *fakeReplica) { r.Unproven = true })
		f.set(2, message(1), "falsely repaired")
		done()
		f.pass(2 * time.Minute)
		require.True(f.t, f.replica(2).Quarantined)
	})
}

// TestRepairedReplicaDoesNotServeADispute marks the leader's replica unproven while a round waits for its digest.
func TestRepairedReplicaDoesNotServeADispute(t *testing.T) {
	inFleet(t, 2, AuditOptions{}, func(f *fleet) {
		f.publish(theShard, 100, 8, "sound")
		done := f.host(1).audit.Repairing([]uint64{theShard})
		f.set(1, message(1), "falsely repaired")
		f.host(1).audit.Check(theShard)
		f.pass(progressWait / 2)
		f.change(1, func(r *fakeReplica) { r.Unproven = true })
		done()
		f.pass(2 * time.Minute)
		history, _ := f.host(2).audit.History(theShard)
		require.Equal(f.t, VerdictUndecided, history.Last.Verdict)
		require.Equal(f.t, f.replica(2).ID, history.Last.Serving)
	})
}
