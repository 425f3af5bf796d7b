package swarm

import (
	"context"
	"math/rand/v2"
	"slices"
	"time"
)

// ColdHost is what an Auditor needs of a host whose idle replicas stop (DESIGN.md#cold-replicas). That host's
// Host.Snapshot, Host.CheckMedium and Host.Suspect also work on a cold replica, and do not wake it.
type ColdHost interface {
	// Shards counts the fleet's shards; 0 while no shard goes cold.
	Shards() int
	// Next returns the fleet's least shard above a shard; 0 if there is none.
	Next(after uint64) uint64
	// Resting returns the applied index of the host's cold full replica, which is 0 before the replica's birth.
	Resting(shard uint64) (applied uint64, ok bool)
	// Wake starts a cold replica.
	Wake(ctx context.Context, shard uint64) error
	// DamagedFiles counts the files in which the host has met damage since its start.
	DamagedFiles() int
}

// Woke is Started for a replica that goes on where it went cold. The sweeps have that replica on their schedule, so it
// needs no round of its own. Woke does not block.
//
// Waking starts no round even after an upgrade.
func (a *Auditor) Woke(shard uint64, own Replica) {
	a.records.start(shard, own.ID, func(r *record) {
		r.Version, r.Index, r.Checkpoint, r.Recovery = a.opts.Version, own.Applied, own.Checkpoint, own.Recovery
	})
}

// InRound says whether a round uses the host's replica of a shard. The replica must not go cold meanwhile.
func (a *Auditor) InRound(shard uint64) bool { return a.prover.inRound(shard) || a.rounds.runs(shard) }

// isCold says whether the host's replica is cold and has a state.
func (a *Auditor) isCold(shard uint64) bool {
	if a.opts.Cold == nil {
		return false
	}
	applied, _ := a.opts.Cold.Resting(shard)
	return applied > 0
}

// hasLeft says whether the host has no replica of a shard, in a fleet whose sweeps reach any later replica.
func (a *Auditor) hasLeft(shard uint64) bool {
	return a.opts.Cold != nil && a.opts.Cold.Shards() > 0 &&
		!slices.ContainsFunc(a.host.Members(shard), func(m Member) bool { return m.Host == a.opts.Self })
}

// coldComparer compares cold replicas without a log entry, and leaves every difference to a round.
//
// If the indexes differ, or no other host is up, the shard waits for the next sweep.
//
// A sweep also starts the due round or scrub of a running replica. A replica that often goes cold would otherwise never
// reach its own due time.
type coldComparer struct {
	*Auditor
	retries map[uint64]retry // by shard, for the records that want a comparison
}

type retry struct {
	since time.Time
	rest  time.Duration
}

// visit gives a shard its turn of the sweep. Each host visits the shard, and only one host compares it.
func (c coldComparer) visit(ctx context.Context, shard uint64) {
	able := slices.DeleteFunc(c.host.Members(shard), func(m Member) bool { return m.Absent != "" })
	if len(able) < 2 || able[shard%uint64(len(able))].Host != c.opts.Self {
		return
	}
	if c.isCold(shard) {
		c.compare(ctx, shard)
		return
	}
	// A replica forgets its schedule when it goes cold, so a shard that runs at each turn would never be compared.
	r := c.records.get(shard)
	if _, runs := c.host.Replica(shard); runs && elapsed(r.Compared, c.opts.Interval, shard) &&
		time.Since(r.Since) < c.opts.Interval {
		c.records.change(shard, func(r *record) { r.Wanted = true })
	}
}

// runWanted compares the replicas that went cold while they waited for a round.
//
// A replica that goes cold keeps its anti-entropy record only if a verdict depends on the record, or if a round is
// pending. Such a replica is compared at once, and then with exponential backoff. For any other cold replica, the host
// keeps two timestamps in memory.
func (c coldComparer) runWanted(ctx context.Context) {
	for shard := range c.retries {
		if !c.records.get(shard).waits() {
			delete(c.retries, shard)
		}
	}
	for _, shard := range c.records.shards() {
		last := c.retries[shard]
		if ctx.Err() == nil && c.records.get(shard).waits() && time.Since(last.since) >= last.rest && c.isCold(shard) {
			c.compare(ctx, shard)
			c.retries[shard] = retry{time.Now(), min(max(2*last.rest, c.soon()), c.opts.Interval)}
		}
	}
}

func (c coldComparer) compare(ctx context.Context, shard uint64) {
	members := c.host.Members(shard)
	if !slices.ContainsFunc(members, func(m Member) bool { return m.Host != c.opts.Self && m.Absent == "" }) {
		return
	}
	began := time.Now().UTC()
	own, index := c.digestAsIs(ctx, shard, 0)
	report := Report{Shard: shard, Index: index, Began: began, Phase: PhaseDone, Verdict: VerdictEqual}
	judged, doubt := c.records.get(shard).Flawed, false
	for _, m := range members {
		f := own
		if m.Host != c.opts.Self && own.Root != "" {
			f = c.askAsIs(ctx, m, request{Op: opCompareCold, Shard: shard, Index: index, Root: own.Root})
		}
		row := ReplicaReport{Replica: m.Replica, Host: m.Host, Outcome: OutcomeEqual, Root: f.Root, Keys: f.Keys}
		if f.Skipped != "" {
			row.Outcome, row.Reason, report.Verdict = OutcomeNotCompared, f.Skipped, VerdictNotCompared
		} else if f.Root == "" || f.Root != own.Root || f.Fault != "" && !judged {
			doubt = true
		}
		report.Replicas = append(report.Replicas, row)
	}
	switch {
	case ctx.Err() != nil:
	case doubt:
		if c.wake(ctx, shard) {
			<-c.rounds.begin(shard, true).done
		}
	default:
		c.conclude(report, own)
	}
}

// conclude takes a comparison that has found no difference.
func (c coldComparer) conclude(report Report, own finding) {
	sound, afterAlarm := report.Verdict == VerdictEqual && own.Fault == "", false
	if report.examined() > 1 {
		c.records.changeCold(report.Shard, func(r *record) {
			r.Compared, r.Needed, r.Wanted = time.Now(), time.Time{}, false
			r.Copy = r.Copy && report.Verdict != VerdictEqual
			if afterAlarm = sound && r.Alarm; afterAlarm {
				r.Last, r.Alarm, r.Flawed = report, false, false
				r.Last.Round = rand.Uint64N(1<<53) + 1
			}
		})
	}
	if own.Fault == "" {
		c.opts.OnRound(report, afterAlarm)
	}
}

// wake starts a replica that is in doubt, and returns whether the replica runs. The record asks for a round until one
// has ended.
func (a *Auditor) wake(ctx context.Context, shard uint64) bool {
	a.records.change(shard, func(r *record) { r.Wanted = true })
	err := a.opts.Cold.Wake(ctx, shard)
	_, runs := a.host.Replica(shard)
	return err == nil && runs
}

func (a *Auditor) askAsIs(ctx context.Context, m Member, q request) finding {
	if m.Absent != "" {
		return finding{Skipped: m.Absent}
	}
	out, err := a.call(ctx, m.Host, q, a.opts.SnapshotHold+callTimeout)
	if err == nil && out.Finding == nil {
		err = errMalformed
	}
	if err != nil {
		return skipped(err)
	}
	return *out.Finding
}

// answerCold digests the host's replica for another host, whose cold replica has the root q.Root at q.Index.
func (a *Auditor) answerCold(ctx context.Context, q *request) response {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(a.tasks.ctx, cancel)()
	f, _ := a.digestAsIs(ctx, q.Shard, q.Index)
	if f.Root == q.Root {
		a.records.changeCold(q.Shard, func(r *record) { r.Compared = time.Now() })
	}
	return response{Finding: &f}
}

// digestAsIs digests the host's replica if it stands at an index; 0 is any index. It returns the replica's index.
func (a *Auditor) digestAsIs(ctx context.Context, shard, at uint64) (_ finding, index uint64) {
	snapshot, index, err := a.host.Snapshot(shard)
	if err != nil {
		if a.isCold(shard) { // The state does not open, and a wake finds the reason.
			return finding{Fault: clip(err.Error())}, 0
		}
		return skipped(err), 0
	}
	defer func() { _ = snapshot.Close() }()
	if at != 0 && index != at {
		return finding{Skipped: "the replica stands at another index"}, index
	}
	ctx, cancel := a.holdContext(ctx, shard)
	defer cancel()
	v := verifier{verify: a.opts.Schema.VerifyPair}
	err = a.pacer.run(ctx, coldRank, func(pace Pace) error { return v.scan(snapshot, pace) })
	if err != nil {
		return a.failure(err), index
	}
	return v.finding(), index
}

// coldScrubber scrubs cold replicas, and leaves all damage to the path of a running replica.
type coldScrubber struct {
	*Auditor
	damagedFiles int // at the last search for suspects
}

// visit gives a shard its turn of the sweep.
func (c *coldScrubber) visit(ctx context.Context, shard uint64) {
	own, runs := c.host.Replica(shard)
	due := elapsed(c.records.get(shard).Scrubbed, c.opts.ScrubInterval, shard)
	if c.isCold(shard) || runs && due && !own.Quarantined {
		c.scrub(ctx, shard, false)
	}
}

// runSuspects scrubs the cold replicas that share a file with new damage. Only such damage costs a walk of all shards.
func (c *coldScrubber) runSuspects(ctx context.Context) {
	cold := c.opts.Cold
	if n := cold.DamagedFiles(); n != c.damagedFiles {
		c.damagedFiles = n
		for shard := cold.Next(0); shard != 0 && ctx.Err() == nil; shard = cold.Next(shard) {
			if c.isCold(shard) && c.host.Suspect(shard) {
				c.scrub(ctx, shard, true)
			}
		}
	}
}

func (c *coldScrubber) scrub(ctx context.Context, shard uint64, suspect bool) {
	s := scrubber{c.Auditor, map[uint64]time.Time{}}
	err := s.scrub(ctx, shard, c.records.get(shard))
	if err != nil && ctx.Err() == nil && c.isCold(shard) && !c.wake(ctx, shard) {
		c.opts.OnScrub(shard, err)
		return
	}
	if _, runs := c.host.Replica(shard); ctx.Err() == nil && (runs || c.isCold(shard)) {
		s.finish(shard, suspect, err)
	}
}
