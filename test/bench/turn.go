package main

import (
	"context"
	"fmt"
	"time"
)

const (
	// startTime is how long a system may take to start, setupTime to get ready for a row.
	startTime = 2 * time.Minute
	setupTime = time.Minute
	// queueTime is how long each queue may take to get ready, if there are many.
	queueTime = 100 * time.Millisecond
	// closeTime is how long a driver may take to notice that its servers are gone.
	closeTime = 10 * time.Second
)

// turn is one system's go at one part. It starts the system when a row needs it, and again after a row has broken it.
type turn struct {
	system system
	dir    string
	bodies bodies
	config string // of the part's rows
	// started hears the version of the system at each start.
	started func(version string)

	// running is nil while the system is down. A system that has not started is not tried again in this turn.
	running  *instance
	startErr error
}

// instance is a running system, with the stage of its latest row.
type instance struct {
	servers *servers
	peer    peer
	stage   *stage
}

// work is the measured part of a row. If it fails, fit says whether the system can go on without a restart.
type work func(ctx context.Context, s *stage) (f figures, fit bool, err error)

// do gets the system ready for a row, unless it is, and does the work within a limit. The error is a giveUp if the
// work could not begin.
func (t *turn) do(ctx context.Context, r row, limit time.Duration, w work) (figures, error) {
	if err := t.start(ctx); err != nil {
		return figures{}, giveUp{fmt.Errorf("the system did not start: %w", err)}
	}
	in := t.running
	prepare := func(ctx context.Context) error { return in.prepare(ctx, r, t.bodies) }
	if err := t.guard(max(setupTime, time.Duration(r.queues)*queueTime), prepare); err != nil {
		t.close()
		return figures{}, giveUp{fmt.Errorf("before the clock started: %w", err)}
	}
	var f figures
	var fit bool
	err := t.guard(limit, func(ctx context.Context) (err error) {
		f, fit, err = w(ctx, in.stage)
		return err
	})
	if err == nil {
		return f, nil
	}
	if in.servers.ctx.Err() != nil || !fit {
		t.close()
	}
	return figures{}, err
}

func (t *turn) start(ctx context.Context) error {
	if t.running != nil || t.startErr != nil {
		return t.startErr
	}
	s, err := newServers(ctx, t.dir)
	if err != nil {
		return err
	}
	s.config = t.config
	in := &instance{servers: s}
	t.running = in
	t.startErr = t.guard(startTime, func(ctx context.Context) (err error) {
		in.peer, err = t.system.start(ctx, s)
		return err
	})
	if t.startErr != nil {
		t.close()
		return t.startErr
	}
	t.started(in.peer.Version())
	return nil
}

// guard runs f within a limit. Some client libraries take no context, so the servers are killed at the limit, which
// ends their calls. If f still does not return, guard leaves f and the driver to themselves.
func (t *turn) guard(limit time.Duration, f func(context.Context) error) error {
	s := t.running.servers
	done := make(chan error, 1)
	go func() { done <- f(s.ctx) }()
	select {
	case err := <-done:
		if s.ctx.Err() != nil {
			return context.Cause(s.ctx)
		}
		return err
	case <-time.After(limit):
		s.fail(fmt.Errorf("not done within the limit of %v", limit.Round(time.Second)))
	case <-s.ctx.Done():
	}
	select {
	case <-done:
	case <-time.After(closeTime):
		t.running = &instance{servers: s}
	}
	return context.Cause(s.ctx)
}

// close ends the system, if it runs, and frees its disk.
func (t *turn) close() {
	in := t.running
	if in == nil {
		return
	}
	t.running = nil
	if in.stage != nil {
		within(closeTime, in.stage.close) // first, or consumers would go on trying their last acks
	}
	in.servers.close()
	if in.peer != nil {
		within(closeTime, in.peer.Close)
	}
}

// prepare sets the stage for a row. The trials of a search share a stage, and so do a fill and its consumer.
func (in *instance) prepare(ctx context.Context, r row, b bodies) error {
	if in.stage != nil {
		if in.stage.row == r || r.kind == consuming {
			return nil
		}
		in.stage.close()
	}
	in.stage = &stage{peer: in.peer, servers: in.servers, row: r, bodies: b}
	return in.stage.prepare(ctx)
}
