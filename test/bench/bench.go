package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"
)

// slowestFill is the rate, in messages a second, below which a fill meets its limit.
const slowestFill = 10_000

// bench runs the rounds, prints each outcome, and keeps it.
type bench struct {
	*options
	dir     string
	bodies  bodies
	out     io.Writer
	began   time.Time
	round   int
	results results
}

func newBench(o *options, dir string, b bodies, out io.Writer) *bench {
	return &bench{options: o, dir: dir, bodies: b, out: out, began: time.Now(), results: newResults()}
}

// run gives each system a turn at each part in each round, until ctx ends.
func (b *bench) run(ctx context.Context, systems []system, rows []row) {
	for b.round = 0; b.round < b.rounds; b.round++ {
		for _, part := range parts {
			rows := slices.DeleteFunc(slices.Clone(rows), func(r row) bool { return r.part != part })
			takers := slices.DeleteFunc(slices.Clone(systems), func(s system) bool { return !s.takes(part) })
			if len(rows) == 0 || len(takers) == 0 || ctx.Err() != nil {
				continue
			}
			fmt.Fprintf(b.out, "\nround %d of %d, %s\n", b.round+1, b.rounds, part)
			for i := range takers {
				b.turn(ctx, takers[(i+b.round)%len(takers)], rows)
			}
		}
	}
}

func (b *bench) turn(ctx context.Context, s system, rows []row) {
	if s.name == older && b.oldLoad != "" {
		b.oldTurn(ctx, s, rows)
		return
	}
	t := &turn{system: s, dir: b.dir, bodies: b.bodies, config: rows[0].config}
	t.started = func(version string) {
		if b.results.versions[s.name] != version {
			b.results.versions[s.name] = version
			b.print(s, "version", version)
		}
	}
	defer t.close()
	if rows[0].part == partFeatures {
		_, _ = b.measure(ctx, t, warmUpRow) // A system that has failed fails the next row too.
	}
	for _, r := range rows {
		if s.maxBytes > 0 && r.bytes > s.maxBytes {
			continue
		}
		var o outcome
		o.figures, o.err = b.measure(ctx, t, r)
		if ctx.Err() != nil {
			return // an interrupted row says nothing about the system
		}
		b.results.add(s.name, r, o)
		b.print(s, r.name, o)
	}
}

func (b *bench) print(s system, work string, result any) {
	since := int(time.Since(b.began).Seconds())
	fmt.Fprintf(b.out, "%2d:%02d %-6s %-38s %v\n", since/60, since%60, s.name, work, result)
}

// measure runs one row within its limit.
func (b *bench) measure(ctx context.Context, t *turn, r row) (figures, error) {
	switch r.kind {
	case searching:
		return b.search(ctx, t, r)
	case fixedRate:
		d := b.duration
		if r.part == partCrowd {
			d = b.crowd
		}
		return b.hold(ctx, t, r, trial{rate: r.rate, time: d, latePercent: 100}, r.name)
	case consuming:
		if t.running == nil {
			return figures{}, errors.New("no backlog, because the fill has failed")
		}
	}
	return t.do(ctx, r, b.limit(r), func(ctx context.Context, s *stage) (f figures, fit bool, err error) {
		switch m := b.meter(t, s, r.name); r.kind {
		case filling:
			f, err = s.fill(ctx, m)
		case consuming:
			f, err = s.empty(ctx, m, b.consumeFor(r))
		case idling:
			f, err = s.idle(ctx, m)
		case waking:
			f, err = s.wake(ctx, m)
		case resting:
			f, err = s.fillAndRest(ctx, m, b.rest)
		default:
			f, err = s.saturate(ctx, m, b.duration)
		}
		return f, false, err
	})
}

// consumeFor is how long a backlog is consumed at most.
func (b *bench) consumeFor(r row) time.Duration {
	if r.part == partFeatures {
		return b.duration
	}
	return b.consume
}

// limit is how long a row may take, without the system's start and the stage.
func (b *bench) limit(r row) time.Duration {
	switch r.kind {
	case filling:
		return limitFor(fillTime(r))
	case resting:
		return limitFor(fillTime(r) + b.rest)
	case consuming:
		return limitFor(b.consumeFor(r))
	case idling:
		return limitFor(idleAfter + idleTime)
	case waking:
		return limitFor(coldTime + 2*dueTime)
	case searching:
		return 2*time.Minute + 5*b.crowd
	default:
		return limitFor(b.duration)
	}
}

// fillTime is how long the slowest fill may take. A large body counts as several messages.
func fillTime(r row) time.Duration {
	return time.Duration((r.preload+r.messages)*max(1, r.bytes>>11)) * time.Second / slowestFill
}

// limitFor is the limit of a load that is measured for d.
func limitFor(d time.Duration) time.Duration { return warmUp(d) + d + drainTime + 10*time.Second }

// meter returns a meter that takes profiles under the name of the work, if they are asked for and work has a name.
func (b *bench) meter(t *turn, s *stage, work string) *meter {
	m := &meter{servers: s.servers}
	if work != "" {
		m.profile = profilePrefix(b.profiles, t.system.name, b.round, work)
	}
	return m
}

func (b *bench) hold(ctx context.Context, t *turn, r row, tr trial, work string) (figures, error) {
	return t.do(ctx, r, limitFor(tr.time), func(ctx context.Context, s *stage) (figures, bool, error) {
		return s.hold(ctx, b.meter(t, s, work), tr)
	})
}

// search looks for the row's highest rate. No trial begins after the row's limit.
func (b *bench) search(ctx context.Context, t *turn, r row) (figures, error) {
	deadline := time.Now().Add(b.limit(r))
	s := search{time: b.crowd, try: func(tr trial) (figures, error) {
		if time.Now().After(deadline) {
			return figures{}, giveUp{fmt.Errorf("the search met its limit of %v", b.limit(r))}
		}
		work := fmt.Sprintf("%s/s for %v", thousands(float64(tr.rate)), tr.time)
		f, err := b.hold(ctx, t, r, tr, unless(tr.time < b.crowd, "crowd at "+work))
		if ctx.Err() != nil {
			return figures{}, giveUp{ctx.Err()}
		}
		b.print(t.system, "  try "+work, outcome{f, err})
		return f, err
	}}
	return s.run(b.results.latestRate(t.system.name, r))
}
