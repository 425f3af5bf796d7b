package home

import (
	"time"

	"github.com/tierq/tierq/queue"
)

// inheritGrace is how long a home that has found overdue leases waits for their acks before it lets them run out. A
// consumer that has outlived a restart of the fleet is then back.
const inheritGrace = 5 * time.Second

// inherited is the recorded leases of a group whose home has no ledger, because nobody has called since a move or a
// restart. Figures show these leases, and the first one that runs out makes the home build its ledger.
//
// Expired leases take effect only after inheritGrace, so an ack that has waited for a restart comes first.
type inherited struct {
	leases []queue.Deliverable
	epoch  queue.Epoch   // 0 while the replica may still replay its log
	since  time.Duration // when the leases were first read with an epoch
}

// adoptHeld makes the keeper follow its groups that have recorded leases. After the first quorum read, only a change of
// groups, homes or the whole state brings leases that no ledger here has made.
func (k *Keeper) adoptHeld() {
	version, caughtUp := k.version.Load(), k.baseKnown()
	if k.adoptedAt.Load() == version {
		return
	}
	for _, info := range k.o.Reader.Groups() {
		if info.Home == k.o.Self && info.Counters.Leased > 0 {
			k.adopt(info, version)
		}
	}
	if caughtUp {
		k.adoptedAt.Store(version)
	}
}

// inheritedLeases returns the recorded leases in address order, at a home without a ledger.
func (g *group) inheritedLeases() []queue.Deliverable {
	in, caughtUp := &g.inherited, g.k.baseKnown()
	info, _ := g.k.o.Reader.Group(g.id)
	if g.led != nil || info.Home != g.k.o.Self || info.Counters.Leased == 0 {
		*in = inherited{}
		return nil
	}
	if in.epoch == info.Epoch && uint64(len(in.leases)) == info.Counters.Leased { // Without a ledger they only go.
		return in.leases
	}
	leases, err := recordedLeases(g.k.o.Reader, g.id)
	if err != nil {
		g.fault(err)
		return nil
	}
	if in.epoch == 0 {
		in.since = g.k.o.Boot()
	}
	if in.leases = leases; caughtUp {
		in.epoch = info.Epoch
	}
	return leases
}

func recordedLeases(r queue.Reader, id queue.GroupID) (leases []queue.Deliverable, err error) {
	for from := queue.Address(1); from != 0; {
		var page []queue.Deliverable
		if page, from, err = r.Retrying(id, from, readAhead); err != nil {
			return nil, err
		}
		for _, d := range page {
			if d.HasLease {
				leases = append(leases, queue.Deliverable{Address: d.Address, Lease: d.Lease})
			}
		}
	}
	return leases, nil
}

// attendInherited builds the ledger once an inherited lease has run out, so that the attempt counts although no
// consumer calls. It returns when to look again.
func (g *group) attendInherited() (again time.Duration) {
	leases := g.inheritedLeases()
	if len(leases) == 0 {
		return never
	}
	end := queue.MaxStamp
	for i := range leases {
		end = min(end, leases[i].Lease.Deadline+skewMargin)
	}
	now, stamp := g.k.o.Boot(), g.k.o.Stamp()
	left := max(min(ms(uint64(end-min(end, stamp))), MaxLease), g.inherited.since+inheritGrace-now)
	if stamp == 0 {
		left = inheritGrace // The clock is refused.
	}
	if left > 0 {
		return now + left
	}
	again, _ = g.prepare()
	return again
}

// inheritedHeld lists the inherited leases as their consumers hold them.
func (g *group) inheritedHeld() []Held {
	leases, stamp := g.inheritedLeases(), g.k.o.Stamp()
	out := make([]Held, len(leases))
	for i := range leases {
		r := &leases[i].Lease
		out[i] = Held{Address: leases[i].Address, Consumer: r.Consumer, Attempt: r.Attempts + 1}
		if r.Begun != 0 && r.Begun < stamp {
			out[i].HeldFor = ms(uint64(stamp - r.Begun))
		}
		if r.Deadline > stamp {
			out[i].Left = ms(uint64(r.Deadline - stamp))
		}
	}
	return out
}

// describeInherited adds the inherited leases and their consumers.
func (g *group) describeInherited(s *GroupStats) {
	leases, index := g.inheritedLeases(), map[string]int{}
	s.Leased = len(leases)
	for i := range leases {
		name := leases[i].Lease.Consumer
		if name == "" {
			continue
		}
		if _, known := index[name]; !known {
			index[name] = len(s.Consumers)
			active := i == 0 && g.info.Config.SingleActiveConsumer
			s.Consumers = append(s.Consumers, ConsumerStats{Name: name, Active: active})
		}
		s.Consumers[index[name]].Leased++
	}
}
