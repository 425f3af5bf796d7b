package swarm

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/tierq/tierq/internal/ctxtime"
)

const (
	// retryFor is how long a round repeats a failed call or proposal, with a pause of retryEvery.
	retryFor   = 10 * time.Second
	retryEvery = 100 * time.Millisecond
	// behindFor is how long a round waits for a replica that comes no closer to the checkpoint.
	behindFor = 30 * time.Second
	// maxAttempts bounds the checkpoints of a round on demand.
	maxAttempts = 3
)

// round is one comparison of a shard's replicas. Once its checkpoint is committed, a round does not need the lead.
type round struct {
	a         *Auditor
	shard, id uint64
	// onDemand says that a caller waits. The round then always writes an entry and checks the disks.
	onDemand bool
	done     chan struct{}

	mu     sync.Mutex // the round's goroutines hold mu to write, and other goroutines to read
	report Report
	seats  seats
}

func (r *round) update(f func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	f()
}

func (r *round) progress() Report {
	r.mu.Lock()
	defer r.mu.Unlock()
	out := r.report
	for _, s := range r.seats {
		out.Replicas = append(out.Replicas, s.ReplicaReport)
	}
	return out
}

// run returns the final report. If ctx ends, the round gives no verdict, and the report means nothing.
func (r *round) run(ctx context.Context) Report {
	for n := 1; ; n++ {
		report, again := r.attempt(ctx, r.onDemand && n < maxAttempts)
		if !again || ctxtime.Sleep(ctx, keepEvery) != nil {
			return report
		}
	}
}

// attempt compares at one checkpoint. If mayRepeat is set, it gives no verdict when a replica missed the checkpoint.
func (r *round) attempt(ctx context.Context, mayRepeat bool) (_ Report, again bool) {
	index, err := r.checkpoint(ctx)
	r.seat(index)
	if err != nil || len(r.seats) == 0 {
		r.update(func() {
			for _, s := range r.seats {
				s.decide(OutcomeNotCompared, "no checkpoint was committed: %v", err)
			}
		})
		return r.ruled(ruling{verdict: VerdictNotCompared}, PhaseDone), false
	}
	defer r.keepProofs(ctx)()
	r.gather(ctx, r.present(), request{Op: opDigest})
	differ := r.seats.differ()
	if differ || r.onDemand {
		r.update(func() { r.report.Phase = PhaseInspect })
		r.gather(ctx, r.seats.where((*seat).hasRoot), request{Op: opInspect, Invariants: differ})
	}
	missed := r.seats.any(func(s *seat) bool { return s.digest.Missed || s.inspection.Missed })
	if ctx.Err() != nil || missed && mayRepeat {
		return Report{}, true
	}
	return r.decide(ctx, differ), false
}

func (r *round) decide(ctx context.Context, differ bool) Report {
	own, _ := r.a.host.Replica(r.shard)
	var rule ruling
	r.update(func() { rule = r.seats.judge(time.Now(), own.LeaderHost) })
	if differ || r.seats.any(func(s *seat) bool { return s.isWrong() && !s.past.Quarantined }) {
		r.announce(ctx, rule, PhaseDiff)
		r.update(func() { r.report.Phase, r.report.Verdict, r.report.Serving = PhaseDiff, rule.verdict, rule.serving })
		r.collectEvidence(ctx, rule)
	}
	return r.announce(ctx, rule, PhaseDone)
}

// checkpoint returns the index at which to compare. An idle shard already stands at one index, and needs no entry.
func (r *round) checkpoint(ctx context.Context) (index uint64, err error) {
	last := r.a.records.get(r.shard).Last
	for id, began := uint64(0), time.Now(); ; {
		own, ok := r.a.host.Replica(r.shard)
		if !ok {
			return 0, errNoReplica
		}
		if !r.onDemand && !r.a.opts.InMemory && (own.Applied == last.Index || own.Unused && last.Round == 0) {
			return own.Applied, nil
		}
		// Only a new id takes a snapshot. A failed proposal may yet commit, and a restored state brings its own id.
		if id = max(own.Applied, id+1); id == own.Checkpoint {
			id++
		}
		attempt, cancel := context.WithTimeout(ctx, callTimeout)
		index, err = r.a.host.Propose(attempt, r.shard, id)
		cancel()
		if err == nil || !r.onDemand || time.Since(began) >= retryFor || ctxtime.Sleep(ctx, retryEvery) != nil {
			return index, err
		}
	}
}

func (r *round) seat(index uint64) {
	members := r.a.host.Members(r.shard)
	r.update(func() {
		r.report.Index, r.report.Phase, r.seats = index, PhaseDigest, nil
		for _, m := range members {
			r.seats = append(r.seats, &seat{ReplicaReport: ReplicaReport{Replica: m.Replica, Host: m.Host},
				absent: m.Absent != "", past: past{Quarantined: m.Quarantined}, digest: finding{Skipped: m.Absent}})
		}
	})
}

func (r *round) present() seats { return r.seats.where(func(s *seat) bool { return !s.absent }) }

// keepProofs tells the replicas that the round still runs, until stop is called.
func (r *round) keepProofs(ctx context.Context) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var all sync.WaitGroup
	for _, s := range r.present() {
		all.Go(func() {
			for ctxtime.Sleep(ctx, keepEvery) == nil {
				_, _ = r.ask(ctx, s, request{Op: opKeep}, callTimeout) // the round's other calls meet the error too
			}
		})
	}
	return func() {
		cancel()
		all.Wait()
	}
}

func (r *round) ask(ctx context.Context, s *seat, q request, timeout time.Duration) (response, error) {
	q.Shard, q.Replica, q.Round, q.Index = r.shard, s.Replica, r.id, r.report.Index
	return r.a.call(ctx, s.Host, q, timeout)
}

// insist repeats a call for retryFor, or until the replica is known to be absent.
func (r *round) insist(ctx context.Context, s *seat, q request) (response, error) {
	for began := time.Now(); ; {
		out, err := r.ask(ctx, s, q, callTimeout)
		if err == nil || time.Since(began) >= retryFor || ctxtime.Sleep(ctx, retryEvery) != nil {
			return out, err
		}
		members := r.a.host.Members(r.shard)
		switch at := slices.IndexFunc(members, func(m Member) bool { return m.Replica == s.Replica }); {
		case at < 0:
			return out, errors.New("the replica has left the shard")
		case members[at].Absent != "":
			return out, errors.New(members[at].Absent)
		}
	}
}

func (all seats) inParallel(f func(*seat)) {
	var running sync.WaitGroup
	for _, s := range all {
		running.Go(func() { f(s) })
	}
	running.Wait()
}

// gather waits until some replicas have ended a stage.
func (r *round) gather(ctx context.Context, from seats, q request) {
	ctx, cancel := r.a.holdContext(ctx, r.shard)
	defer cancel()
	from.inParallel(func(s *seat) {
		f := r.awaitFinding(ctx, s, q)
		r.update(func() {
			if q.Op == opInspect {
				s.inspection = f
			} else if s.digest = f; f.Root != "" {
				s.Root, s.Keys, s.SizeBytes = f.Root, f.Keys, f.SizeBytes
			}
		})
	})
}

func (r *round) awaitFinding(ctx context.Context, s *seat, q request) finding {
	var behind uint64
	for moved := time.Now(); ; {
		out, err := r.insist(ctx, s, q)
		if ctx.Err() != nil {
			err = context.Cause(ctx)
		}
		if err != nil {
			return skipped(err)
		}
		r.update(func() {
			if s.ReadBytes = out.ReadBytes; q.Op == opDigest {
				s.past, s.SizeBytes = out.Past, out.SizeBytes
			}
		})
		switch waited := time.Since(moved); {
		case out.Finding != nil:
			return *out.Finding
		case out.Behind == 0 || out.Behind != behind:
			behind, moved = out.Behind, time.Now()
			ctxtime.Sleep(ctx, time.Millisecond)
		case waited > behindFor:
			return finding{Skipped: fmt.Sprintf("the replica is %d entries behind the checkpoint", behind)}
		default:
			ctxtime.Sleep(ctx, min(waited, retryEvery))
		}
	}
}

func (r *round) ruled(rule ruling, phase Phase) Report {
	out := r.progress()
	out.Phase, out.Verdict, out.Serving = phase, rule.verdict, rule.serving
	return out
}

// announce gives the verdict to the replicas. A replica that misses the verdict asks for another round.
func (r *round) announce(ctx context.Context, rule ruling, phase Phase) Report {
	report := r.ruled(rule, phase)
	q := request{Op: opConclude, Report: &report, Heal: rule.heal}
	r.present().inParallel(func(s *seat) {
		if !s.examined() {
			_, _ = r.ask(ctx, s, q, callTimeout)
		} else if _, err := r.insist(ctx, s, q); err != nil && phase == PhaseDone && s.isWrong() {
			r.update(func() { s.Reason += "; its host did not confirm the verdict: " + clip(err.Error()) })
		}
	})
	return r.ruled(rule, phase)
}

// collectEvidence gives the differing keys to every replica, because a suspect's host may leave the shard. Only the
// suspects get whole values.
func (r *round) collectEvidence(ctx context.Context, rule ruling) {
	e := &Evidence{Report: r.ruled(rule, PhaseDone)}
	var err error
	if r.seats.differ() {
		d := differ{round: r, sides: r.seats.where((*seat).hasRoot)}
		e.Differences, err = d.diff(ctx)
	}
	for _, s := range r.seats.where(func(s *seat) bool { return !s.hasRoot() }) {
		err = errors.Join(err, fmt.Errorf("host %d gave no digest", s.Host))
	}
	if err != nil {
		e.Incomplete = clip(err.Error())
	}
	isNews := func(s *seat) bool { return s.suspect() && !s.past.Quarantined && len(s.past.Rivals) == 0 }
	if len(e.Differences) == 0 && !r.seats.any(isNews) {
		return // an empty diff must not replace earlier evidence
	}
	r.present().inParallel(func(s *seat) {
		e := e
		if !s.suspect() {
			e = e.withoutValues()
		} else if len(e.Differences) == 0 && !isNews(s) {
			return
		}
		if _, err := r.ask(ctx, s, request{Op: opSaveEvidence, Evidence: e}, diffTimeout); err != nil {
			r.a.opts.OnError(fmt.Errorf("send the evidence of shard %d to host %d: %w", r.shard, s.Host, err))
		}
	})
}
