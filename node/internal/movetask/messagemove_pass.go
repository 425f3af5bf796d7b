package movetask

import (
	"cmp"
	"slices"

	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
)

const (
	// maxWaitingKeys bounds the keys that a pass leaves out in a partition. The rest of the partition then waits too.
	maxWaitingKeys = 1 << 16
	// maxReasons bounds how often the reason changes among the dead letters of a batch. Each change costs a call.
	maxReasons = 32
)

// passes takes a move through its source, partition by partition. A pass leaves out the messages that cannot move now,
// and the later messages of their keys. The next pass begins at the first message that was left out.
//
// The catalog has no position: a moved message is finished, so a new driver begins a new first pass.
type passes struct {
	// from is where the next pass begins, by partition; 0 if nothing is left there.
	from []uint64
	// at is where this pass goes on. Its address is 0 between passes.
	at place
	// waiting has the first address that was left out for each hash of a key, in the partition of at.
	waiting map[uint64]uint64
	// Why this pass has left messages out: for the time being, or for good.
	forNow, forGood error
	// later says that this pass is not the first.
	later bool
}

// newPasses begins the first pass over the partitions whose last address is not 0.
func newPasses(ends []uint64) *passes {
	p := &passes{from: make([]uint64, len(ends))}
	for i, end := range ends {
		p.from[i] = min(end, 1)
	}
	p.enter(0)
	return p
}

func (p *passes) beginAgain() {
	p.forNow, p.forGood, p.later = nil, nil, true
	p.enter(0)
}

// enter goes to the first partition from one on in which something is left.
func (p *passes) enter(partition uint32) {
	p.at, p.waiting = place{}, nil
	if i := slices.IndexFunc(p.from[partition:], func(a uint64) bool { return a != 0 }); i >= 0 {
		partition += uint32(i)
		p.at, p.from[partition] = place{partition, p.from[partition]}, 0
	}
}

func (p *passes) ended() bool { return p.at.address == 0 }

// advance goes on at an address of the same partition, or with 0 in the next partition.
func (p *passes) advance(next uint64) {
	if p.at.address = next; next == 0 || len(p.waiting) >= maxWaitingKeys {
		p.enter(p.at.partition + 1)
	}
}

// choose returns the messages of a page that move now, and where the pass goes on after them. They fit one command.
// hindrance says why a message cannot move; only TooLarge is for good. A page may be chosen from again.
func (p *passes) choose(page []found, next uint64, hindrance func(found) error) (batch []found, _ uint64) {
	size, reasons, reason := uint64(0), 0, ""
	for _, m := range page {
		key := hashKey(m.GetKey())
		if first, waits := p.waiting[key]; waits && first <= m.GetAddress() {
			continue
		}
		if err := hindrance(m); err != nil {
			p.leaveOut(key, m.GetAddress(), err)
			continue
		}
		if m.isDead() && m.reason != reason {
			reasons, reason = reasons+1, m.reason
		}
		if size += m.size(); len(batch) > 0 && (size > queue.MaxCommandMessageBytes || reasons > maxReasons) {
			return batch, m.GetAddress()
		}
		batch = append(batch, m)
	}
	return batch, next
}

func (p *passes) leaveOut(key, address uint64, why error) {
	if key != 0 {
		if p.waiting == nil {
			p.waiting = map[uint64]uint64{}
		}
		p.waiting[key] = address
	}
	from := &p.from[p.at.partition]
	if *from = min(cmp.Or(*from, address), address); code.Is(why, code.TooLarge) {
		p.forGood = cmp.Or(p.forGood, why)
	} else {
		p.forNow = cmp.Or(p.forNow, why)
	}
}
