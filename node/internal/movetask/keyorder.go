package movetask

import (
	"cmp"
	"hash/maphash"
	"slices"

	"github.com/tierq/tierq/queue"
)

// maxSorted bounds the moved letters that a redrive keeps in order at once.
const maxSorted = 1 << 17

// spot is a letter without its content.
type spot struct {
	died      place
	moved     place  // in the dead-letter queue; address 0: the letter lies in the group
	key       uint64 // a hash; 0: none
	size      uint32
	exporting bool
}

func (s spot) isMoved() bool { return s.moved.address != 0 }

func (p place) compare(o place) int {
	return cmp.Or(cmp.Compare(p.partition, o.partition), cmp.Compare(p.address, o.address))
}

func byDeath(a, b spot) int { return a.died.compare(b.died) }

var keySeed = maphash.MakeSeed()

func hashKey(key []byte) uint64 {
	if len(key) == 0 {
		return 0
	}
	return maphash.Bytes(keySeed, key) | 1
}

// keyOrder puts a group's letters in the order of the addresses at which they died, wherever they lie. It goes through
// them in passes. A pass leaves out a letter that is on its way to the dead-letter queue, and later ones of its key.
//
// The task saves no position. Every letter gets a new address, because a letter that kept its address would overtake
// those that returned earlier.
type keyOrder struct {
	moved []spot // by death
	// partial says that the dead-letter queue has more letters than moved.
	partial bool

	at      place           // where the pass goes on
	waiting map[uint64]bool // the keys that the pass leaves out
	leftOut uint64          // letters
}

func (k *keyOrder) beginPass() { k.at, k.waiting, k.leftOut = place{}, nil, 0 }

// add takes letters of the dead-letter queue. A new pass begins if this one has gone past any of them.
func (k *keyOrder) add(found []spot) {
	if len(found) == 0 {
		return
	}
	if slices.MinFunc(found, byDeath).died.compare(k.at) < 0 {
		k.beginPass()
	}
	k.moved = append(k.moved, found...)
	slices.SortFunc(k.moved, func(a, b spot) int { return cmp.Or(byDeath(a, b), a.moved.compare(b.moved)) })
}

// forget drops moved letters that are dealt with.
func (k *keyOrder) forget(done []spot) {
	from, gone := k.search(done[0].died), 0
	for from < len(k.moved) && k.moved[from] != done[0] {
		from++
	}
	for gone < len(done) && from+gone < len(k.moved) && k.moved[from+gone] == done[gone] {
		gone++
	}
	copy(k.moved[gone:], k.moved[:from]) // The front is short: it has only the letters that were left out.
	k.moved = k.moved[gone:]
}

func (k *keyOrder) search(p place) int {
	i, _ := slices.BinarySearchFunc(k.moved, spot{died: p}, byDeath)
	return i
}

// next returns up to most letters that go now. They fit one command, and are all moved or all in the group. inGroup
// has the group's letters from k.at up to end, as they were before the last add. Without letters the pass moves to end.
func (k *keyOrder) next(inGroup []spot, end place, most int) (run []spot) {
	moved, size := k.moved[k.search(k.at):], 0
	for {
		var s spot
		switch {
		case len(inGroup) > 0 && len(moved) > 0 && inGroup[0].died == moved[0].died:
			inGroup = inGroup[1:] // It has arrived.
			continue
		case len(inGroup) > 0 && (len(moved) == 0 && !k.partial || len(moved) > 0 && byDeath(inGroup[0], moved[0]) < 0):
			s, inGroup = inGroup[0], inGroup[1:]
		case len(moved) > 0 && moved[0].died.compare(end) < 0:
			s, moved = moved[0], moved[1:]
		case len(run) > 0:
			return run
		default:
			k.at, k.leftOut = end, k.leftOut+uint64(len(inGroup))
			return nil
		}
		waits := s.exporting || k.waiting[s.key]
		switch {
		case len(run) > 0 && (waits || len(run) == most || s.isMoved() != run[0].isMoved() ||
			size+int(s.size) > queue.MaxCommandMessageBytes):
			return run
		case waits:
			k.leaveOut(s)
		default:
			run, size = append(run, s), size+int(s.size)
		}
	}
}

func (k *keyOrder) leaveOut(s spot) {
	if k.waiting == nil {
		k.waiting = map[uint64]bool{}
	}
	k.waiting[s.key] = s.key != 0
	k.at, k.leftOut = place{s.died.partition, s.died.address + 1}, k.leftOut+1
}
