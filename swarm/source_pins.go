package swarm

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"
)

const (
	// maxPins bounds the listings of a host.
	maxPins = 16
	// listingLease is how long a listing outlives its member's last call.
	listingLease = 30 * time.Second
	// openWait bounds the wait for a state to list. It is below stallAfter, so a replica that lags counts as busy.
	openWait = 8 * time.Second
)

// pin is the snapshot of one listing.
type pin struct {
	shard, member, listing uint64

	users *tasks // cancelled to release the pin
	lease *time.Timer
	ready chan struct{} // closed when state is set
	state State
}

// pins holds a host's listings until their snapshots are closed.
type pins struct {
	mu  sync.Mutex
	all []*pin
}

// add releases the member's earlier listing of the shard. It returns nil if the host has too many listings.
func (ps *pins) add(q *fetchRequest) *pin {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	for _, p := range ps.all {
		if p.shard == q.shard && p.member == q.member {
			p.users.cancel()
		}
	}
	if len(ps.all) >= maxPins {
		return nil
	}
	p := &pin{shard: q.shard, member: q.member, listing: q.listing, users: newTasks(), ready: make(chan struct{})}
	p.lease = time.AfterFunc(listingLease, p.users.cancel)
	ps.all = append(ps.all, p)
	return p
}

func (ps *pins) find(q *fetchRequest) *pin {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	for _, p := range ps.all {
		if p.shard == q.shard && p.member == q.member && p.listing == q.listing {
			return p
		}
	}
	return nil
}

func (ps *pins) drop(shard uint64) {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	for _, p := range ps.all {
		if p.shard == shard {
			p.users.cancel()
		}
	}
}

// remove waits for the pin's users, and closes its snapshot.
func (ps *pins) remove(p *pin) {
	p.users.close()
	p.lease.Stop()
	if p.state != nil {
		_ = p.state.Close()
	}
	ps.mu.Lock()
	defer ps.mu.Unlock()
	ps.all = slices.DeleteFunc(ps.all, func(other *pin) bool { return other == p })
}

// open pins a snapshot for a member.
func (s *Source) open(ctx context.Context, q *fetchRequest) (opened, error) {
	p := s.pins.add(q)
	if p == nil {
		return opened{}, fmt.Errorf("%w: the host serves %d listings", errNotNow, maxPins)
	}
	o, err := s.fill(ctx, p, q)
	hold := func(ctx context.Context) {
		select {
		case <-ctx.Done():
		case <-p.users.ctx.Done():
		}
		s.pins.remove(p)
	}
	if err == nil && (ctx.Err() != nil || !s.tasks.start(hold)) {
		err = errNotNow
	}
	if err != nil {
		s.pins.remove(p)
	}
	return o, err
}

func (s *Source) fill(ctx context.Context, p *pin, q *fetchRequest) (opened, error) {
	ctx, cancel := context.WithTimeout(ctx, openWait)
	defer cancel()
	state, index, anchor, err := s.opts.Host.Listing(ctx, q.shard, q.minIndex)
	if err != nil {
		return opened{}, fmt.Errorf("%w: %v", errNotNow, err)
	}
	p.state = state
	close(p.ready)
	at, err := state.Position()
	total, fresh, old, errSizes := state.Sizes(q.last)
	return opened{index, at.Lineage, total, fresh, old, anchor}, errors.Join(err, errSizes)
}
