package fleet

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/zap"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/node/api"
	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
)

// A growth (catalog.Growth, DESIGN.md#growth) is driven by the host that leads the catalog: once the new shards are
// served it makes the queue's groups in them until a look at all of them finds nothing to do, has the catalog open the
// partitions, looks at the groups once more, and ends the growth. It remembers nothing but what the catalog has:
// another host goes on where it was, or does the same beside it.

const (
	// growEvery is how often growths are looked at that wait for something.
	growEvery = 200 * time.Millisecond
	// growRound bounds one look at one growth.
	growRound = 10 * time.Second
	// growReminder is how often the log says what a growth waits for.
	growReminder = 30 * time.Second
	// groupCatalogTimeout bounds the read of the catalog by a call about groups, which then takes the partitions that this host knows.
	groupCatalogTimeout = time.Second
)

// Growths begins and cancels growths, and advances those of all queues while this host leads the catalog.
type Growths struct {
	*Member
	stalls prometheus.Counter
	at     GrowthHook
	server *api.Server // its calls go where they are served

	mu    sync.Mutex
	waits map[uint64]growthWait // by growth
}

// GrowthHook is called by a test's host that drives a growth, at each of its steps.
type GrowthHook func(ctx context.Context, host uint64, step GrowthStep, g catalog.Growth)

// NewGrowths returns a Growths that counts its reminders in stalls. at may be nil.
func NewGrowths(m *Member, stalls prometheus.Counter, at GrowthHook) *Growths {
	return &Growths{Member: m, stalls: stalls, at: at, waits: map[uint64]growthWait{}}
}

// growthWait is why a growth did not go on when it was looked at last.
type growthWait struct {
	err  error
	told time.Time // when the log was
}

// Drive advances growths until the returned function is called, which waits for that work to end.
func (gs *Growths) Drive(server *api.Server) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	gs.server = server
	var done sync.WaitGroup
	done.Go(func() { gs.run(ctx) })
	return func() { cancel(); done.Wait() }
}

func (gs *Growths) run(ctx context.Context) {
	for ctx.Err() == nil {
		changed := gs.Changed()
		var again <-chan time.Time
		if growths := gs.View().Growths(); len(growths) > 0 {
			again = time.After(growEvery)
			if gs.LeadsCatalog() {
				gs.round(ctx, growths)
			}
		} else {
			gs.forget()
		}
		select {
		case <-ctx.Done():
		case <-changed:
		case <-again:
		}
	}
}

// round advances every growth: one that waits does not hold up the others.
func (gs *Growths) round(ctx context.Context, growths []catalog.Growth) {
	var wg sync.WaitGroup
	for _, g := range growths {
		wg.Go(func() {
			ctx, cancel := context.WithTimeout(ctx, growRound)
			defer cancel()
			gs.tell(g, gs.advance(ctx, g.QueueID))
		})
	}
	wg.Wait()
}

// advance takes a queue's growth as far as it goes now.
func (gs *Growths) advance(ctx context.Context, queueID uint64) error {
	for gs.LeadsCatalog() { // two hosts that make groups at once could undo what a caller has just done
		v, err := gs.raft.ReadCatalog(ctx)
		if err != nil {
			return err
		}
		q, ok := v.QueueByID(queueID)
		g, growing := v.Growth(queueID)
		if !ok || !growing {
			return nil
		}
		ctx := AsOwner(ctx, v, q)
		gs.reach(ctx, GrowthBegun, g)
		if err := gs.servesAll(g.Shards); err != nil {
			return err
		}
		all := len(v.AllShards(q))
		level, err := gs.server.MatchGroups(ctx, q.Name, all-len(g.Shards), all, !g.Opened)
		if err != nil {
			return err
		}
		if !level {
			continue
		}
		event, step := catalog.GrowthOpened, GrowthOpening
		if g.Opened {
			event, step = catalog.GrowthFinished, GrowthFinishing
		}
		gs.reach(ctx, step, g)
		report := &catalog.GrowthReport{QueueID: q.ID, Growth: g.ID(), Event: event}
		if _, err := gs.Change(ctx, report); err != nil {
			return err
		}
		gs.log.Info("queue grows", zap.String("queue", q.Name), zap.Int("partitions", all), zap.Bool("finished", g.Opened))
	}
	return nil
}

// GrowthStep is a step of a growth's driver, between which a host may end.
type GrowthStep string

// The steps, in their order.
const (
	GrowthBegun     GrowthStep = "begun"     // the catalog has its shards
	GrowthOpening   GrowthStep = "opening"   // the groups are in them: the catalog is to open them
	GrowthFinishing GrowthStep = "finishing" // they are open, and the groups were looked at again: the catalog is to forget the growth
)

func (gs *Growths) reach(ctx context.Context, s GrowthStep, g catalog.Growth) {
	if gs.at != nil {
		gs.at(ctx, gs.id, s, g)
	}
}

// unserved is a shard that a growth waits for.
type unserved struct {
	shard uint64
	lacks string
}

func (u *unserved) Error() string { return fmt.Sprintf("shard %d %s", u.shard, u.lacks) }

// servesAll returns nil once every shard has a leader and all its voters, else an *unserved.
func (gs *Growths) servesAll(shards []uint64) error {
	for _, s := range shards {
		lacks := ""
		if _, _, _, ok := gs.raft.Leader(s); !ok {
			lacks = "has no leader yet"
		} else if !gs.complete(s) {
			lacks = "does not have its witness yet"
		} else {
			continue
		}
		if silent := gs.SilentHosts(s, true); silent != "" {
			lacks += ", and of its hosts these are silent: " + silent
		}
		return &unserved{s, lacks}
	}
	return nil
}

// Growths implements api.Backend. Without a leader of the catalog this host says what it knows.
func (gs *Growths) Growths(ctx context.Context, name string) ([]api.Growth, error) {
	_, leads, _, ok := gs.raft.Leader(catalog.ShardID)
	if ok && leads != gs.id {
		return nil, gs.Elsewhere(leads, &code.Error{Code: code.StaleLeader, Effect: code.EffectNone, RetryAfterMs: 50, Text: "another host leads the catalog"})
	}
	v := gs.View()
	if ok {
		var err error
		if v, err = gs.raft.ReadCatalog(ctx); err != nil {
			return nil, err
		}
	}
	return gs.In(v, callingTenant(ctx), name), nil
}

// In returns the growths in v of a tenant's queue, or of all ("").
func (gs *Growths) In(v *catalog.View, tenant, name string) []api.Growth {
	leads := gs.LeadsCatalog()
	var out []api.Growth
	for _, g := range v.Growths() {
		q, ok := v.QueueByID(g.QueueID)
		if !ok || tenant != "" && q.Tenant != tenant || name != "" && q.Name != name {
			continue
		}
		one := api.Growth{Queue: q.Name, To: len(v.AllShards(q)), Phase: "groups"}
		one.From = one.To - len(g.Shards)
		if tenant == "" {
			one.Queue = QualifiedName(q)
		}
		if g.BegunMs != 0 {
			one.Begun = time.UnixMilli(int64(g.BegunMs))
			one.For = max(0, time.Since(one.Begun))
		}
		var lacks *unserved
		switch err := gs.servesAll(g.Shards); {
		case !leads:
			one.Waits = "the catalog has no leader"
		case errors.As(err, &lacks):
			one.Waits, one.Shard = lacks.Error(), lacks.shard
		default:
			one.Waits = gs.waitsFor(g)
		}
		if leads {
			one.Host = gs.id
		}
		switch p, ok := v.Placement(one.Shard); {
		case g.Opened:
			one.Phase = "last-look"
		case ok:
			one.Phase, one.Partition = "shards", p.Partition
		}
		out = append(out, one)
	}
	return out
}

// forget forgets what growths that are over waited for.
func (gs *Growths) forget() {
	gs.mu.Lock()
	defer gs.mu.Unlock()
	clear(gs.waits)
}

// waitsFor is why a growth did not go on when it was looked at last; empty: it did.
func (gs *Growths) waitsFor(g catalog.Growth) string {
	gs.mu.Lock()
	defer gs.mu.Unlock()
	if w := gs.waits[g.ID()]; w.err != nil {
		return w.err.Error()
	}
	return ""
}

// tell writes into the log what a growth waits for, now and then.
func (gs *Growths) tell(g catalog.Growth, err error) {
	gs.mu.Lock()
	defer gs.mu.Unlock()
	if err == nil {
		delete(gs.waits, g.ID())
		return
	}
	w, waits := gs.waits[g.ID()]
	if w.err = err; !waits {
		w.told = time.Now() // it may have come by the next look
		gs.waits[g.ID()] = w
		gs.log.Debug("queue grows", zap.Uint64("queue", g.QueueID), zap.Error(err))
		return
	}
	if time.Since(w.told) >= growReminder {
		w.told = time.Now()
		gs.stalls.Inc()
		gs.log.Warn("adding partitions to a queue is stuck: see RB-16 of the runbook",
			zap.Uint64("queue", g.QueueID), zap.Error(err))
	}
	gs.waits[g.ID()] = w
}

// GrowQueue implements api.Backend.
func (gs *Growths) GrowQueue(ctx context.Context, name string, partitions uint32) (api.QueueInfo, error) {
	q, err := gs.Queue(ctx, name)
	if err != nil {
		return api.QueueInfo{}, err
	}
	return gs.resize(ctx, &catalog.GrowQueue{
		Tenant: q.Tenant, Name: q.Name, ExpectedID: q.ID, Partitions: partitions, NowMs: gs.nowMs(),
	})
}

// nowMs is the time by this host's clock, 0 while that is refused.
func (gs *Growths) nowMs() uint64 {
	now, err := gs.raft.Clock().Wall()
	if err != nil {
		return 0
	}
	return uint64(now)
}

// CancelGrowth implements api.Backend.
func (gs *Growths) CancelGrowth(ctx context.Context, name string) (api.QueueInfo, error) {
	v, err := gs.raft.ReadCatalog(ctx)
	if err != nil {
		return api.QueueInfo{}, err
	}
	q, ok := QueueIn(ctx, v, name)
	if !ok {
		return api.QueueInfo{}, UnknownQueue(ctx, v, name)
	}
	g, growing := v.Growth(q.ID)
	if !growing {
		return gs.QueueInfo(q), nil
	}
	return gs.resize(ctx, &catalog.GrowthReport{QueueID: q.ID, Growth: g.ID(), Event: catalog.GrowthCancelled})
}

// resize commits a command, and describes its queue once this host knows the result, or as it is if that does not come.
func (gs *Growths) resize(ctx context.Context, c catalog.Command) (api.QueueInfo, error) {
	res, err := gs.Change(ctx, c)
	if err != nil {
		return api.QueueInfo{}, err
	}
	ctx, cancel := afterCommit(ctx)
	defer cancel()
	_ = gs.raft.AwaitCatalog(ctx, res.Version)
	return gs.QueueInfo(res.Queue), nil
}

// GroupPartitions implements api.Backend. Without the catalog nobody opens a partition either, unless only this host cannot reach it: its
// own view has to do then.
func (gs *Growths) GroupPartitions(ctx context.Context, name string) (api.Partitions, error) {
	read, cancel := context.WithTimeout(ctx, groupCatalogTimeout)
	v, err := gs.raft.ReadCatalog(read)
	cancel()
	if err != nil {
		v = gs.View()
	}
	q, ok := QueueIn(ctx, v, name)
	switch {
	case ok:
		return api.Partitions{Shards: v.AllShards(q), Open: len(q.Shards)}, nil
	case err != nil:
		return api.Partitions{}, err
	}
	return api.Partitions{}, UnknownQueue(ctx, v, name)
}

// ClosedGroup refuses another group than that of an id, and any in a partition that is open by now.
func (gs *Growths) ClosedGroup(ctx context.Context, name string, p api.Partition, g queue.GroupInfo, id queue.GroupID) error {
	if g.ID != id {
		return code.New(code.UnknownGroup, "group %q has id %d, not %d", g.Name, g.ID, id)
	}
	v, err := gs.raft.ReadCatalog(ctx)
	if err != nil {
		return err
	}
	q, ok := QueueIn(ctx, v, name)
	if !ok || p == nil || int(*p) < len(q.Shards) {
		return code.New(code.MutationFenced, "the partition of group %q is open", g.Name)
	}
	return nil
}
