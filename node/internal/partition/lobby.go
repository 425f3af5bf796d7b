package partition

import (
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/home"
)

// Lobby has the receives that wait at cold partitions. The zero value is empty. Safe for concurrent use.
type Lobby struct {
	mu     sync.Mutex
	shards map[uint64]map[*Guest]struct{}
	kept   map[uint64][]keptVigil // by shard, until news
	homes  map[uint64][]keptHome  // the same
	swept  time.Time
}

// keptVigil spares the next receive of a group the opening of the state.
type keptVigil struct {
	Vigil
	at time.Time
}

// keptHome spares the next forwarded poll of a group the opening of the state.
type keptHome struct {
	group string
	host  uint64
	at    time.Time
}

// keepVigil is for how long a vigil or a home is used again.
const keepVigil = time.Minute

// Guest is one receive in a Lobby.
type Guest struct {
	// News gets a value when the receive must look at its partition again.
	News chan struct{}

	shard    uint64
	consumer string
	group    queue.GroupID // 0 until the receive waits; guarded by Lobby.mu
}

// Enter adds a receive. It must enter before it looks at the partition, so that it misses no news.
func (l *Lobby) Enter(shard uint64, consumer string) *Guest {
	g := &Guest{News: make(chan struct{}, 1), shard: shard, consumer: consumer}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.shards == nil {
		l.shards = map[uint64]map[*Guest]struct{}{}
	}
	if l.shards[shard] == nil {
		l.shards[shard] = map[*Guest]struct{}{}
	}
	l.shards[shard][g] = struct{}{}
	return g
}

// Wait counts a receive as waiting for a group. It returns false if home.DefaultMaxWaiters wait at the partition.
func (l *Lobby) Wait(g *Guest, group queue.GroupID) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	g.group = group
	return len(l.shards[g.shard]) <= home.DefaultMaxWaiters
}

// Keep remembers what a receive has found, unless there is news since.
func (l *Lobby) Keep(g *Guest, v Vigil, now time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	old := func(k keptVigil) bool { return now.Sub(k.at) >= keepVigil }
	l.sweepLocked(now)
	if len(g.News) > 0 {
		return
	}
	if l.kept == nil {
		l.kept = map[uint64][]keptVigil{}
	}
	others := slices.DeleteFunc(l.kept[g.shard], func(k keptVigil) bool { return old(k) || k.Group.ID == v.Group.ID })
	l.kept[g.shard] = append(others, keptVigil{v, now})
}

func (l *Lobby) sweepLocked(now time.Time) {
	if now.Sub(l.swept) >= keepVigil {
		l.swept = now
		maps.DeleteFunc(l.kept, func(_ uint64, all []keptVigil) bool { return now.Sub(all[len(all)-1].at) >= keepVigil })
		maps.DeleteFunc(l.homes, func(_ uint64, all []keptHome) bool { return now.Sub(all[len(all)-1].at) >= keepVigil })
	}
}

// KeepHome remembers the host of a group's home. That is only a hint: a wrong host names the right one.
func (l *Lobby) KeepHome(shard uint64, group string, host uint64, now time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.sweepLocked(now); l.homes == nil {
		l.homes = map[uint64][]keptHome{}
	}
	ended := func(k keptHome) bool { return now.Sub(k.at) >= keepVigil || k.group == group }
	l.homes[shard] = append(slices.DeleteFunc(l.homes[shard], ended), keptHome{group, host, now})
}

// KeptHome returns the hint of KeepHome, or 0.
func (l *Lobby) KeptHome(shard uint64, group string, now time.Time) (host uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, k := range l.homes[shard] {
		if k.group == group && now.Sub(k.at) < keepVigil {
			return k.host
		}
	}
	return 0
}

// Kept returns a group's vigil if that still holds, and else nil.
func (l *Lobby) Kept(shard uint64, group string, now time.Time) *Vigil {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, k := range l.kept[shard] {
		if age := now.Sub(k.at); k.Group.Name == group && age < keepVigil && (k.For == 0 || age < k.For) {
			k.For = max(k.For-age, 0)
			return &k.Vigil
		}
	}
	return nil
}

// Leave removes a receive.
func (l *Lobby) Leave(g *Guest) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if delete(l.shards[g.shard], g); len(l.shards[g.shard]) == 0 {
		delete(l.shards, g.shard)
	}
}

// Tell has the receives of some shards look again.
func (l *Lobby) Tell(shards ...uint64) { l.tell(shards, func(keptVigil) bool { return true }) }

// TellOfOthers is Tell for news of other hosts' replicas. A vigil at the group's home does not depend on those.
func (l *Lobby) TellOfOthers(shards []uint64) {
	l.tell(shards, func(k keptVigil) bool { return !k.atHome })
}

func (l *Lobby) tell(shards []uint64, outdated func(keptVigil) bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, shard := range shards {
		if kept := slices.DeleteFunc(l.kept[shard], outdated); len(kept) > 0 {
			l.kept[shard] = kept
		} else {
			delete(l.kept, shard)
		}
		delete(l.homes, shard)
		for g := range l.shards[shard] {
			select {
			case g.News <- struct{}{}:
			default:
			}
		}
	}
}

// Shards returns the shards at which receives wait, in no order.
func (l *Lobby) Shards() (shards []uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for shard := range l.shards {
		shards = append(shards, shard)
	}
	return shards
}

// Presences is Partition.Presences for a cold partition.
func (l *Lobby) Presences(shard uint64) (out map[queue.GroupID]home.Presence) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for g := range l.shards[shard] {
		if g.group == 0 {
			continue
		}
		if out == nil {
			out = map[queue.GroupID]home.Presence{}
		}
		p := out[g.group]
		if p.Waiters++; !slices.Contains(p.Consumers, g.consumer) {
			p.Consumers = append(p.Consumers, g.consumer)
		}
		out[g.group] = p
	}
	return out
}
