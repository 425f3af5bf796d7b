package swarm

import (
	"errors"
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestOnlyAChangedShardGetsAnEntry(t *testing.T) {
	inFleet(t, 3, AuditOptions{}, func(f *fleet) {
		f.create(3)
		f.pass(interval * 8 / 10)
		require.Equal(f.t, [2]int{0, 0}, f.counts())
		f.pass(interval * 3 / 10)
		require.Equal(f.t, [2]int{1, 2}, f.counts(), "the unused shard is compared without an entry")
		for _, h := range f.hosts {
			h.restart()
			f.locked(func() { f.leader = h.id })
			f.pass(2 * interval)
		}
		require.Equal(f.t, [2]int{1, 2}, f.counts())
		require.Zero(f.t, f.host(1).audit.Stats().Overdue)

		f.publish(theShard, 100, 1, "more")
		for _, h := range f.hosts {
			f.pass(interval * 4 / 10)
			h.restart()
			f.locked(func() { f.leader = h.id })
		}
		require.Equal(f.t, [2]int{2, 3}, f.counts(), "restarts and elections do not put a round off")
	})
}

func TestRoundFollowsSoon(t *testing.T) {
	for name, cause := range map[string]func(*fleet){
		"install": func(f *fleet) { f.host(2).audit.Installed(theShard) },
		"rebuild": func(f *fleet) { f.rebuild(1, 2) },
		"restore": func(f *fleet) { f.change(2, func(r *fakeReplica) { r.Recovery++ }) },
		"new version": func(f *fleet) {
			f.host(2).version = "next"
			f.host(2).restart()
		},
		"torn record": func(f *fleet) {
			f.host(2).stop()
			require.NoError(f.t, os.WriteFile(f.host(2).dir+"/2.json", []byte(`{"repl`), 0o600))
			f.host(2).start()
		},
	} {
		t.Run(name, func(t *testing.T) {
			inFleet(t, 2, AuditOptions{}, func(f *fleet) {
				f.check()
				cause(f)
				f.pass(time.Minute)
				require.Equal(f.t, [2]int{1, 2}, f.counts())
				require.Equal(f.t, VerdictEqual, f.history(2).Last.Verdict)
				f.pass(3 * interval)
				require.Equal(f.t, [2]int{1, 2}, f.counts())
			})
		})
	}
}

func TestAbsentHostCostsNoRounds(t *testing.T) {
	for hosts, want := range map[int][2]int{2: {0, 0}, 3: {1, 1}} {
		inFleet(t, hosts, AuditOptions{}, func(f *fleet) {
			f.host(2).stop()
			f.pass(4 * interval)
			require.Equal(f.t, want, f.counts())
			require.Equal(f.t, hosts == 2, f.history(1).Overdue)
			f.host(2).start()
			f.pass(time.Minute)
			require.Equal(f.t, VerdictEqual, f.history(2).Last.Verdict)
			require.False(f.t, f.history(1).Overdue)
		})
	}
}

func TestSingleServerIsNeverOverdue(t *testing.T) {
	inFleet(t, 1, AuditOptions{}, func(f *fleet) {
		f.pass(4 * interval)
		require.Equal(f.t, [2]int{0, 0}, f.counts())
		require.False(f.t, f.history(1).Overdue)
	})
}

func TestFailingRoundsBackOff(t *testing.T) {
	inFleet(t, 3, AuditOptions{}, func(f *fleet) {
		f.change(2, func(r *fakeReplica) { r.reads = errors.New("too many open files") })
		f.pass(5 * interval)
		require.InDelta(f.t, 8, f.counts()[1], 1)
		require.True(f.t, f.history(2).Overdue)
	})
}

func TestRecordGoesWithItsShard(t *testing.T) {
	inFleet(t, 2, AuditOptions{}, func(f *fleet) {
		f.check()
		require.FileExists(f.t, f.host(1).dir+"/2.json")
		for _, h := range f.hosts {
			f.locked(func() { clear(h.replicas) })
		}
		f.pass(time.Minute)
		require.NoFileExists(f.t, f.host(1).dir+"/2.json")
	})
}

func TestScrub(t *testing.T) {
	t.Parallel()
	const period = 7 * interval
	for name, c := range map[string]struct {
		do                   harm
		damaged, quarantined bool
	}{
		"sound":       {do: func(*fleet, uint64) {}},
		"block":       {do: with(func(r *fakeReplica) { r.medium = errRot }), damaged: true},
		"record":      {do: rotten(1), damaged: true},
		"failed read": {do: with(func(r *fakeReplica) { r.medium = errors.New("too many open files") })},
		"silent":      {do: changed(1), quarantined: true},
	} {
		t.Run(name, func(t *testing.T) {
			inFleet(t, 3, AuditOptions{ScrubInterval: period}, func(f *fleet) {
				f.check()
				c.do(f, 2)
				f.pass(period * 8 / 10)
				require.Empty(f.t, f.scrubs)
				f.host(2).restart()
				f.pass(period * 3 / 10)
				require.Len(f.t, f.scrubs, 3)
				require.Equal(f.t, c.damaged, f.replica(2).damaged)
				require.Equal(f.t, c.quarantined, f.replica(2).Quarantined)
				require.Equal(f.t, 1, f.counts()[0], "entries")
			})
		})
	}
}

func TestScrubReadsEachSliceOnce(t *testing.T) {
	inFleet(t, 2, AuditOptions{ScrubInterval: interval}, func(f *fleet) {
		f.publish(theShard, 100, scrubSliceBytes>>20+2, mebibyte)
		size := f.check().Replicas[0].SizeBytes
		f.pass(interval * 3 / 2)
		require.Equal(f.t, 2*size, f.host(1).audit.Stats().ReadBytes)
		require.Equal(f.t, [2]int{1, 1}, f.counts(), "the scrub's root is the round's root")
	})
}

func TestSuspectIsScrubbedAtOnce(t *testing.T) {
	inFleet(t, 2, AuditOptions{}, func(f *fleet) {
		f.change(2, func(r *fakeReplica) { r.suspect = true })
		f.pass(time.Minute)
		require.Equal(f.t, VerdictEqual, f.history(2).Last.Verdict)
		f.change(2, func(r *fakeReplica) { r.suspect, r.medium = true, errRot })
		f.pass(10 * time.Second)
		require.True(f.t, f.replica(2).damaged)
	})
}

func TestRoundsOfDeletedShardsAreForgotten(t *testing.T) {
	inFleet(t, 2, AuditOptions{}, func(f *fleet) {
		const deleted = 77
		a := f.host(1).audit
		a.roundIsDue(deleted) // by a look that began before the record was removed
		f.pass(time.Minute)
		a.rounds.mu.Lock()
		defer a.rounds.mu.Unlock()
		require.NotContains(f.t, a.rounds.byShard, uint64(deleted))
	})
}
