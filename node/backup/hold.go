package backup

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/internal/ctxtime"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/code"
)

const (
	// renewEvery and renewTimeout leave time for several renewals before the fleet ends a hold.
	renewEvery   = 2 * time.Second
	renewTimeout = 5 * time.Second
	// holdTimeout bounds the first and the last renewal, and outlasts an election.
	holdTimeout = 15 * time.Second
	// freeAfter is when a save begins to free the queues that it has saved. Their letters may then be saved twice.
	freeAfter = time.Minute
	// endTimeout is short, because the fleet ends the hold anyway.
	endTimeout = 2 * time.Second
)

// Holder keeps the fleet from carrying letters out of queues that are not saved yet. A Source should be one, as
// *client.Client is.
type Holder interface {
	HoldLetters(ctx context.Context, r *tierqv1.HoldLettersRequest) (*tierqv1.HoldLettersResponse, error)
}

// hold is the hold of one backup in one tenant.
type hold struct {
	fleet     Holder
	id, since uint64
	began     time.Time

	mu      sync.Mutex
	unsaved map[string]bool // none: all queues
	done    []string        // saved, and still in unsaved
}

// cover names the queues that are to be saved.
func (h *hold) cover(names []string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.unsaved = make(map[string]bool, len(names))
	for _, name := range names {
		h.unsaved[name] = true
	}
}

func (h *hold) saved(name string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.done = append(h.done, name)
}

// queues returns the queues to hold. The last one stays, because no name means all.
func (h *hold) queues() []string {
	h.mu.Lock()
	defer h.mu.Unlock()
	for ; len(h.done) > 0 && len(h.unsaved) > 1 && time.Since(h.began) >= freeAfter; h.done = h.done[1:] {
		delete(h.unsaved, h.done[0])
	}
	if len(h.unsaved) > catalog.MaxHeldQueues {
		return nil
	}
	return slices.Sorted(maps.Keys(h.unsaved))
}

// put begins or renews the hold. A renewal succeeds only if the hold has stood all the time.
func (h *hold) put(ctx context.Context, timeout time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	out, err := h.fleet.HoldLetters(ctx, &tierqv1.HoldLettersRequest{Id: h.id, Since: h.since, HeldQueues: h.queues()})
	if err == nil {
		h.since = out.GetSince()
	}
	return err
}

func (h *hold) end(ctx context.Context) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), endTimeout)
	defer cancel()
	_, _ = h.fleet.HoldLetters(ctx, &tierqv1.HoldLettersRequest{Id: h.id, End: true})
}

// during renews the hold while save runs. If the hold has ended, it stops the save and returns that refusal.
func (h *hold) during(ctx context.Context, save func(context.Context, *hold) error) error {
	ctx, stop := context.WithCancel(ctx)
	var lost error
	var renewing sync.WaitGroup
	renewing.Go(func() {
		for ctxtime.Sleep(ctx, renewEvery) == nil {
			if err := h.put(ctx, renewTimeout); code.Is(err, code.MutationFenced) {
				lost = err
				stop()
			}
		}
	})
	err := save(ctx, h)
	stop()
	if renewing.Wait(); lost != nil {
		return lost
	}
	return err
}

// holding runs the save of some queues of a tenant under a hold; no names mean all. It fails if the hold has ended too
// early. A fleet that cannot hold is saved with a warning: it is in an upgrade or an outage, and needs a backup most.
func (s *saving) holding(ctx context.Context, from Source, names []string,
	save func(context.Context, *hold) error) error {
	h := &hold{id: rand.Uint64() | 1, began: time.Now()}
	if h.cover(names); len(h.unsaved) == 1 {
		return save(ctx, h)
	}
	doubt := errors.New("the source has no method HoldLetters")
	if h.fleet, _ = from.(Holder); h.fleet != nil {
		defer h.end(ctx)
		doubt = h.put(ctx, holdTimeout)
	}
	var err error
	if doubt != nil {
		err = save(ctx, h)
	} else if err = h.during(ctx, save); err == nil {
		doubt = h.put(ctx, holdTimeout)
	}
	switch {
	case err != nil || doubt == nil:
		return err
	case code.Is(doubt, code.MutationFenced) || ctx.Err() != nil:
		return doubt
	}
	s.warn(doubt)
	return nil
}

// warn says once that the backup may lack letters.
func (s *saving) warn(why error) {
	if s.m.Doubt != "" {
		return
	}
	s.m.Doubt = fmt.Sprintf("the backup may lack dead letters that moved between its queues during the save, because "+
		"the fleet could not hold them (%v): save again when all hosts are upgraded and the catalog has a quorum", why)
	if s.note == nil {
		slog.Warn(s.m.Doubt, "backup", s.dir)
	} else {
		s.note(s.m.Doubt)
	}
}
