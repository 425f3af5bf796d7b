package swarm

import (
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

type harm func(f *fleet, host uint64)

func changed(address uint64) harm {
	return func(f *fleet, host uint64) { f.set(host, message(address), "other") }
}

func rotten(address uint64) harm {
	return func(f *fleet, host uint64) { f.set(host, message(address), "rot") }
}

func with(do func(*fakeReplica)) harm { return func(f *fleet, host uint64) { f.change(host, do) } }

func both(a, b harm) harm {
	return func(f *fleet, host uint64) {
		a(f, host)
		b(f, host)
	}
}

func TestVerdicts(t *testing.T) {
	fine := func(*fleet, uint64) {}
	down := func(f *fleet, host uint64) { f.host(host).stop() }
	copyOfFirst := func(f *fleet, host uint64) { f.rebuild(host, 1) }
	broken := with(func(r *fakeReplica) { r.broken = "a sum is wrong" })
	missing := both(broken, with(func(r *fakeReplica) { delete(r.pairs, message(3)) }))
	badBlock := with(func(r *fakeReplica) { r.reads = errRot })
	badMedium := with(func(r *fakeReplica) { r.medium = errRot })
	noFiles := with(func(r *fakeReplica) { r.reads = errors.New("too many open files") })
	cutShort := with(func(r *fakeReplica) { r.medium = errors.New("too many open files") })
	behind := with(func(r *fakeReplica) { r.Applied-- })
	ahead := with(func(r *fakeReplica) { r.Applied++ })
	for name, c := range map[string]struct {
		harms []harm
		want  string
	}{
		"equal":        {[]harm{fine, fine, fine}, "equal: equal equal equal"},
		"one of three": {[]harm{fine, changed(1), fine}, "divergent: equal wrong+heal equal"},
		"the leader":   {[]harm{changed(1), fine, fine}, "divergent: wrong+heal equal equal"},
		"one of two":   {[]harm{fine, changed(1)}, "divergent_undecided: different different"},
		"all differ": {[]harm{fine, changed(1), changed(2)},
			"divergent_undecided: different different different"},
		"checksum":           {[]harm{rotten(1), fine}, "divergent: wrong+heal sound"},
		"invariant":          {[]harm{fine, missing}, "divergent: sound wrong+heal"},
		"block":              {[]harm{fine, badBlock}, "divergent: sound wrong+heal"},
		"behind a cache":     {[]harm{fine, badMedium}, "divergent: sound wrong+heal"},
		"two of three":       {[]harm{rotten(1), fine, missing}, "divergent: wrong+heal sound wrong+heal"},
		"a rotten majority":  {[]harm{rotten(1), rotten(1), fine}, "divergent: wrong+heal wrong+heal sound"},
		"none sound":         {[]harm{rotten(1), rotten(2)}, "divergent: wrong wrong"},
		"no source to heal":  {[]harm{fine, changed(1), rotten(2)}, "divergent_undecided: different different wrong"},
		"shared checksum":    {[]harm{rotten(1), rotten(1)}, "flawed: equal equal"},
		"shared invariant":   {[]harm{broken, missing}, "divergent_undecided: different different"},
		"unproven invariant": {[]harm{cutShort, missing}, "divergent_undecided: different different"},
		"one down":           {[]harm{fine, fine, down}, "not_compared: equal equal not_compared"},
		"the third down":     {[]harm{fine, changed(1), down}, "divergent_undecided: different different not_compared"},
		"a failed read":      {[]harm{fine, noFiles}, "not_compared: not_compared not_compared"},
		"other indexes": {[]harm{fine, both(behind, changed(1)), both(ahead, changed(2))},
			"not_compared: not_compared not_compared not_compared"},
		"a copy has no vote": {[]harm{changed(1), copyOfFirst, fine},
			"divergent_undecided: different different different"},
		"a bad copy": {[]harm{fine, both(copyOfFirst, changed(1)), fine}, "divergent: equal wrong+heal equal"},
		"a tie": {[]harm{fine, fine, changed(1), changed(1)},
			"divergent_undecided: different different different different"},
		"two of five": {[]harm{fine, changed(1), fine, changed(1), fine},
			"divergent: equal wrong+heal equal wrong+heal equal"},
	} {
		t.Run(name, func(t *testing.T) {
			inFleet(t, len(c.harms), AuditOptions{}, func(f *fleet) {
				for i, do := range c.harms {
					do(f, uint64(i+1))
				}
				r := f.check()
				require.Equal(f.t, c.want, summary(r))
				for _, row := range r.Replicas {
					have := f.replica(row.Host)
					require.Equal(f.t, row.Outcome == OutcomeWrong, have.Quarantined)
					require.Equal(f.t, row.Heal, have.heal)
					require.Equal(f.t, row.Outcome == OutcomeDifferent, have.serving == 1)
					require.True(f.t, row.Outcome == OutcomeEqual || row.Reason != "")
				}
			})
		})
	}
}

func TestAnUnprovenLeaderDoesNotServeADispute(t *testing.T) {
	inFleet(t, 2, AuditOptions{}, func(f *fleet) {
		both(changed(1), with(func(r *fakeReplica) { r.Unproven = true }))(f, 1)
		require.EqualValues(f.t, 2, f.check().Serving)
	})
}

func TestOneHealAWeek(t *testing.T) {
	inFleet(t, 3, AuditOptions{}, func(f *fleet) {
		changed(1)(f, 1)
		require.Equal(f.t, "divergent: wrong+heal equal equal", summary(f.check()))
		require.Equal(f.t, "divergent: wrong+heal equal equal", summary(f.check()), "the same heal")
		f.rebuild(1, 2)
		require.Equal(f.t, VerdictEqual, f.check().Verdict)
		idle := func(d time.Duration) {
			for _, h := range f.hosts {
				h.stop()
			}
			f.pass(d)
			for _, h := range f.hosts {
				h.start()
			}
		}
		idle(healEvery - time.Hour)
		changed(1)(f, 3)
		require.Equal(f.t, "divergent: equal equal wrong", summary(f.check()))
		f.set(3, message(1), "body")
		require.Equal(f.t, "divergent: equal equal wrong", summary(f.check()), "a quarantine does not end by itself")
		idle(time.Hour)
		require.Equal(f.t, "divergent: equal equal wrong+heal", summary(f.check()))
	})
}

func TestDisputeLastsUntilTheSidesAgree(t *testing.T) {
	inFleet(t, 2, AuditOptions{}, func(f *fleet) {
		changed(1)(f, 2)
		require.EqualValues(f.t, 1, f.check().Serving)
		f.host(1).stop()
		f.host(2).restart()
		f.locked(func() { f.leader = 2 })
		require.Equal(f.t, VerdictUndecided, f.check().Verdict, "with one side down")
		f.host(1).start()
		require.EqualValues(f.t, 1, f.check().Serving, "under another leader")
		f.rebuild(1, 2)
		f.pass(time.Minute)
		require.Equal(f.t, VerdictEqual, f.history(2).Last.Verdict)
		require.Zero(f.t, f.replica(2).serving)
	})
}

func TestCopyVotesOnceAllAgreed(t *testing.T) {
	inFleet(t, 3, AuditOptions{}, func(f *fleet) {
		f.host(3).stop()
		changed(1)(f, 1)
		f.rebuild(2, 1)
		require.Equal(f.t, "not_compared: equal equal not_compared", summary(f.check()))
		f.host(2).restart()
		f.host(3).start()
		require.Equal(f.t, VerdictUndecided, f.check().Verdict, "the only right replica is not outvoted")
		changed(1)(f, 3)
		require.Equal(f.t, VerdictEqual, f.check().Verdict)
		changed(2)(f, 3)
		require.Equal(f.t, "divergent: equal equal wrong+heal", summary(f.check()))
	})
}

func TestReleasedReplicaServesWithItsFlaw(t *testing.T) {
	inFleet(t, 2, AuditOptions{}, func(f *fleet) {
		rotten(1)(f, 1)
		rotten(2)(f, 2)
		require.Equal(f.t, "divergent: wrong wrong", summary(f.check()))
		f.change(1, func(r *fakeReplica) { r.Quarantined = false })
		require.Equal(f.t, "divergent: not_compared wrong+heal", summary(f.check()))
		f.rebuild(2, 1)
		require.Equal(f.t, "flawed: equal equal", summary(f.check()))
		f.host(2).stop()
		require.Equal(f.t, "flawed: not_compared not_compared", summary(f.check()))
		require.Equal(f.t, 1, f.host(1).audit.Stats().Flawed)
		f.host(2).start()
		f.publish(theShard, 1, 1, "body")
		require.Equal(f.t, VerdictEqual, f.check().Verdict)
		require.Zero(f.t, f.host(1).audit.Stats().Flawed)
	})
}
