package partition

import (
	"cmp"
	"maps"
	"sync"
	"time"

	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/home"
)

// Rest is how long a costly count of a group stays in use for each of its steps. A step takes under a microsecond, so
// the rest bounds the share of a core that the counts of a busy group take.
type Rest time.Duration

// The rests of the three kinds of callers.
const (
	Exact      Rest = 0
	ForLists        = Rest(50 * time.Microsecond)
	ForScrapes      = Rest(time.Millisecond)
)

const (
	// cheapSteps is the cost up to which a count is made anew for every call.
	cheapSteps = 1024
	maxRest    = time.Minute
)

// keptCount is a costly count, and what it was made of.
type keptCount struct {
	queue.Count
	epoch queue.Epoch
	view  uint64 // fingerprint
	made  time.Duration
}

// counts keeps the costly counts of a partition's groups.
type counts struct {
	mu   sync.Mutex // held during a count, so that callers share the result
	kept map[queue.GroupID]keptCount
}

// Account is the one source of a group's figures, for every front. The account adds up to the counters of g. At the
// group's home it is complete; another replica knows only the recorded leases.
func (p *Partition) Account(g *queue.GroupInfo, rest Rest) (queue.Account, error) {
	var a queue.Account
	var err error
	if g.Counters.Unfinished > 0 {
		a, err = p.count(g, rest)
	}
	return a.Fit(g.Counters.Unfinished, g.Counters.Dead), p.readFault(err)
}

func (p *Partition) count(g *queue.GroupInfo, rest Rest) (queue.Account, error) {
	var shared home.GroupLimit
	if rest != ForScrapes { // A scrape waits for no other host.
		shared, _ = p.sharedLimit(g) // Without an answer the view has what the home last heard.
	}
	c := &p.counts
	c.mu.Lock()
	defer c.mu.Unlock()
	view := p.homeView(g.ID)
	if shared.Paced && shared.HeldFor == 0 {
		view.Tokens = uint64(shared.Tokens) // The rule of home.Keeper.View follows, for the real bucket.
		view.Paced = view.Tokens == 0 || view.Paced && p.Presences()[g.ID].Waiters > 0
	}
	now := cmp.Or(p.raft.Stamp(), p.reader.Meta().Clock) // A host that distrusts its clock has no stamp.
	if k, ok := c.kept[g.ID]; ok && k.epoch == g.Epoch {
		k.Throttled = view.Throttles(k.Ready)
		if k.Applied == p.reader.Meta().Applied && k.view == fingerprint(&view) && now < k.Until {
			return k.Account, nil
		}
		if p.boot()-k.made < min(time.Duration(rest)*time.Duration(k.Steps), maxRest) {
			if k.InFlight = g.Counters.Leased; view.Serving {
				k.InFlight = uint64(len(view.Held))
			}
			return k.Account, nil
		}
	}
	count, err := p.reader.Count(g.ID, now, &view)
	if delete(c.kept, g.ID); err != nil || count.Steps <= cheapSteps {
		return count.Account, err
	}
	maps.DeleteFunc(c.kept, func(id queue.GroupID, _ keptCount) bool {
		_, exists := p.reader.Group(id)
		return !exists
	})
	if c.kept == nil {
		c.kept = map[queue.GroupID]keptCount{}
	}
	c.kept[g.ID] = keptCount{Count: count, epoch: g.Epoch, view: fingerprint(&view), made: p.boot()}
	return count.Account, nil
}

// fingerprint is FNV-1a over the words of a view.
func fingerprint(v *queue.HomeView) uint64 {
	sum := uint64(14695981039346656037)
	add := func(n uint64) { sum = (sum ^ n) * 1099511628211 }
	if v.Serving {
		add(1)
	}
	add(v.Unlisted)
	add(uint64(v.ReadTo))
	for _, list := range [...][]queue.Address{v.Held, v.Requeued, v.Heads} {
		for _, a := range list {
			add(uint64(a))
		}
		add(0)
	}
	return sum
}
