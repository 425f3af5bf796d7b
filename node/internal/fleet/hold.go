package fleet

import (
	"context"
	"time"

	"github.com/tierq/tierq/host/catalog"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/code"
)

// The holds of backups, as DESIGN.md#backups-and-dead-letters describes them.

// A host that cannot read the catalog goes by its own view, if no other host has had a newer one at quietLooks looks in
// a row, quietPause apart. Looks are counted, because time also passes for a host that is frozen.
const (
	quietLooks = 4
	quietPause = time.Second
)

// HoldLetters is an api.HoldFunc.
func (m *Member) HoldLetters(ctx context.Context, r *tierqv1.HoldLettersRequest) (since uint64, err error) {
	if r.GetEnd() {
		_, err = m.Change(ctx, &catalog.EndHold{ID: r.GetId()})
		return 0, err
	}
	h := catalog.Hold{ID: r.GetId(), Tenant: callingTenant(ctx), Queues: r.GetHeldQueues(), Since: r.GetSince()}
	if _, err = m.ChangeAndSee(ctx, &catalog.PutHold{Hold: h}); err != nil || h.Since != 0 {
		return h.Since, err
	}
	if since = m.View().Holds()[h.ID].Since; since == 0 {
		return 0, code.New(code.Unavailable, "the hold has ended already: repeat the call")
	}
	return since, nil
}

// Held returns a Backpressure error if this host knows that a backup holds the letters of a queue.
func (m *Member) Held(q catalog.Queue) error { return heldIn(m.View(), q) }

func heldIn(v *catalog.View, q catalog.Queue) error {
	if !v.Held(q.Key()) {
		return nil
	}
	return code.New(code.Backpressure, "a backup is running: the dead letters move when it has saved their queue")
}

// MayLeave returns nil if letters may be removed from a queue, because no backup can miss their copies. The copies must
// have been stored before the call.
func (m *Member) MayLeave(ctx context.Context, q catalog.Queue) error {
	for quiet := 0; ; {
		next := time.After(quietPause)
		v, fresh := m.TryFreshView(ctx)
		if quiet++; !fresh && !m.isNewest(v) {
			quiet = 0
		}
		if err := heldIn(v, q); err != nil || fresh || quiet == quietLooks && ctx.Err() == nil {
			return err
		}
		select {
		case <-next:
		case <-ctx.Done():
			return code.New(code.Unavailable, "the catalog cannot tell whether a backup is running: start its hosts")
		}
	}
}

// isNewest says whether other hosts answer, and none has reported a newer view.
func (m *Member) isNewest(v *catalog.View) (heard bool) {
	peers := m.raft.Peers()
	for _, h := range v.Hosts() {
		if h.ID == m.id || !m.Alive(h.ID) || !peers.Answers(h.ID) {
			continue
		}
		if heard = true; peers.CatalogVersion(h.ID) > v.Version() {
			return false
		}
	}
	return heard
}
