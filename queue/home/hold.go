package home

import (
	"bytes"
	"context"
	"maps"
	"slices"
	"time"

	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
)

// HoldInfo is a hold that is in force.
type HoldInfo struct {
	Key     []byte // nil: the group
	Until   queue.Stamp
	Address queue.Address // the message whose release has set the hold; 0 if it is not in this partition
}

// Lift selects holds: that of a key, that of the group, or all.
type Lift struct {
	Key        []byte
	Group, All bool
}

// holdFor closes the key of a released message, or the group.
func (l *Ledger) holdFor(e *entry, o ReleaseOptions, now time.Duration) {
	origin := &holdOrigin{address: e.address}
	if o.Hold == HoldGroup {
		l.limits.hold(0, origin, now+o.Delay, now)
		l.spread.until = l.limits.group.heldUntil
		return
	}
	if e.flow == 0 {
		return
	}
	// The hold stands even if the message has just been purged, and its key cannot be read.
	origin.key = []byte("?")
	if m, ok, err := l.reader.Message(e.address); ok && err == nil {
		origin.key = bytes.Clone(m.Key)
	}
	l.limits.hold(e.flow, origin, now+o.Delay, now)
}

// Holds lists a page of a group's holds, the group's own first. Start at 0, and go on at next until that is 0; a page
// may be short. Errors are those of Ack.
func (k *Keeper) Holds(group string, from uint64, limit int) (holds []HoldInfo, next uint64, err error) {
	g, err := k.group(group)
	if err != nil {
		return nil, 0, err
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if err := g.enter(); err != nil {
		return nil, 0, err
	}
	page, next, err := g.holds(from, max(limit, 1))
	for _, b := range page {
		if b.Hash == 0 {
			b.Key = nil
		}
		holds = append(holds, HoldInfo{b.Key, b.HeldUntil, b.Address})
	}
	return holds, next, err
}

// holds lists the holds that the state or the ledger has, in the order of their hashes.
func (g *group) holds(from uint64, limit int) (page []queue.TokenBucket, next uint64, err error) {
	at, found := moment{g.k.o.Boot(), g.k.o.Stamp()}, map[uint64]queue.TokenBucket{}
	if r, ok := g.k.o.Reader.(bucketReader); ok {
		stored, err := r.Holds(g.id, from, limit+1)
		if err != nil {
			g.fault(err)
			return nil, 0, code.New(code.Internal, "reading the holds of group %q", g.info.Name)
		}
		for _, b := range stored {
			found[b.Hash] = b
		}
	}
	if g.led != nil {
		t := &g.led.limits
		t.store.follow(at)
		for _, key := range t.unsavedKeys() {
			if b := t.changed(key); uint64(key) >= from && b.heldUntil > at.now {
				found[uint64(key)] = t.store.record(b, pace{})
			}
		}
	}
	for i, hash := range slices.Sorted(maps.Keys(found)) {
		if i == limit {
			return page, hash, nil
		}
		if found[hash].HeldUntil > at.stamp {
			page = append(page, found[hash])
		}
	}
	return page, 0, nil
}

// LiftHolds ends holds in this partition, and counts them. The delays of the released messages stay. After an error
// some holds may be lifted, and the call may be repeated. Errors are those of Act.
func (k *Keeper) LiftHolds(ctx context.Context, name string, what Lift) (lifted int, err error) {
	from, limit := queue.KeyHash(what.Key), 1
	if what.All {
		from, limit = 0, queue.MaxHousekeeping
	} else if what.Group == (from != 0) {
		return 0, code.New(code.InvalidArgument, "name either a key or the group, or lift all holds")
	}
	for more := true; more && err == nil; more = what.All && from != 0 {
		err = k.withLedger(ctx, name, func(g *group) error {
			page, next, err := g.holds(from, limit)
			if err != nil {
				return err
			}
			var keys []flowKey
			for _, b := range page {
				if what.All || b.Hash == from {
					keys = append(keys, flowKey(b.Hash))
				}
			}
			if from == 0 {
				g.led.spread.lift()
			}
			g.led.liftHolds(keys, k.o.Boot())
			lifted, from = lifted+len(keys), next
			return g.saveLimits(ctx, keys...)
		})
	}
	return lifted, err
}

func (l *Ledger) liftHolds(keys []flowKey, now time.Duration) {
	for _, key := range keys {
		l.limits.change(key, true, now, func(b *bucket) { b.heldUntil, b.hold = 0, nil })
	}
	if len(keys) > 0 {
		l.reopen(never)
	}
}

// RefillKey fills the token bucket of a key, and says whether it lacked tokens. Errors are those of Act.
func (k *Keeper) RefillKey(ctx context.Context, name string, key []byte) (refilled bool, err error) {
	err = k.withLedger(ctx, name, func(g *group) error {
		t, flow, now := &g.led.limits, flowKeyOf(key), k.o.Boot()
		if flow == 0 || t.keyPace.interval == 0 {
			return nil
		}
		t.store.follow(moment{now, k.o.Stamp()})
		t.change(flow, t.savesKeys(), now, func(b *bucket) { refilled, b.fullAt = b.fullAt > now, now })
		g.led.reopen(never)
		return g.saveLimits(ctx, flow)
	})
	return refilled, err
}

// withLedger calls f under the group's lock, once this process serves the group.
func (k *Keeper) withLedger(ctx context.Context, name string, f func(*group) error) error {
	g, err := k.group(name)
	if err != nil {
		return err
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	err = g.awaitOr(ctx, true, func() (bool, error) {
		err := g.enter()
		return g.led != nil && !g.moving, err
	})
	if err != nil {
		return err
	}
	defer g.pump()
	return f(g)
}

// saveLimits proposes those of some buckets that the state lacks, and waits for apply. Key 0 is the group. It is called
// with mu held and a ledger; it releases mu meanwhile, so the ledger may be gone afterwards.
func (g *group) saveLimits(ctx context.Context, keys ...flowKey) error {
	l := g.led
	for part := range slices.Chunk(keys, queue.MaxTokenBuckets) {
		at := moment{g.k.o.Boot(), g.k.o.Stamp()}
		cmd := &queue.Expire{Stamp: at.stamp, Group: g.id, Epoch: l.epoch, Buckets: l.limits.export(part, at)}
		if len(cmd.Buckets) == 0 {
			continue
		}
		g.mu.Unlock()
		res, err := g.carryAlone(ctx, cmd, "the change of the group's limits may still be stored: repeat the call")
		g.mu.Lock()
		if err != nil {
			return err
		}
		if res.Code != code.OK {
			g.seen.Store(0)
			if err := g.enter(); err != nil {
				return err
			}
			return g.changedMeanwhile()
		}
		l.limits.saved(cmd.Buckets)
	}
	return nil
}
