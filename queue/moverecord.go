package queue

import (
	"fmt"

	"github.com/tierq/tierq/queue/code"
	"github.com/tierq/tierq/queue/store"
)

// A message that goes to a dead-letter queue, comes back, or is moved gets a new address. The shard that it has left
// remembers where it went, so that its first id still finds it. The new message has the first one's idempotency key.

const (
	// MoveKeptMs is for how long a shard remembers a move. Part of the format.
	MoveKeptMs = 14 * Day
	// MaxJobIDBytes bounds an id or an idempotency key. Part of the format.
	MaxJobIDBytes = 128

	// moveSkewMs allows for the clock of a move's target being ahead of this shard's.
	moveSkewMs = 1000

	moveFormat = 1
	minMove    = 4
)

// maxMoves bounds the moves that a shard remembers. Part of the format.
var maxMoves uint64 = 256 << 10 // tests lower it

// Move says that a message has left a group, or with an empty Group the whole queue.
type Move struct {
	Address Address
	Group   string
	// To is the new id, as JobID makes it.
	To string
}

// JobID returns the id of a message. Apply does not know its queue's name, so it gives an empty one; see IDIn.
func JobID(queue string, partition uint32, a Address) string {
	return fmt.Sprintf("%s/%d/%d", queue, partition, uint64(a))
}

// IDIn completes an id or an idempotency key that was read from a queue, if it lacks the name of that queue.
func IDIn(queue, id string) string {
	if id != "" && id[0] == '/' {
		return queue + id
	}
	return id
}

// IdempotencyKey returns the key of a message in a partition: its first id, and the time of its first publish.
func (m *StoredMessage) IdempotencyKey(queue string, partition uint32) string {
	if m.Origin != "" {
		return IDIn(queue, m.Origin)
	}
	return fmt.Sprintf("%s@%d", JobID(queue, partition, m.Address), uint64(m.Stamp))
}

// moveIndex is what the meta record knows of the moves. Moves are forgotten in address order, which needs no index by
// age. A move thus stays until those of all lower addresses are old enough too.
type moveIndex struct {
	count uint64
	from  Address // no move lies below
	due   Stamp   // no move can be forgotten by age before this time
	// forgottenTo is the greatest address whose move was forgotten.
	forgottenTo Address
}

func (x *moveIndex) overdue(now Stamp) bool { return x.count > 0 && x.due <= now }

type moveValue struct {
	end       Stamp
	group, to string
}

func (v moveValue) encode(dst []byte) []byte {
	return appendBytes(appendBytes(appendUint(append(dst, moveFormat), v.end), v.group), v.to)
}

func (v *moveValue) decode(value []byte) error {
	d := decoder{b: value}
	d.enumFrom("format", moveFormat, moveFormat)
	*v = moveValue{d.stamp("end"), d.string("group", MaxNameBytes), d.string("to", MaxJobIDBytes)}
	if err := d.finish(); err != nil {
		return corruptf("move: %v", err)
	}
	return nil
}

func appendMoves(dst []byte, list []Move) []byte {
	dst = appendUint(dst, uint64(len(list)))
	for _, m := range list {
		dst = appendBytes(appendBytes(appendUint(dst, m.Address), m.Group), m.To)
	}
	return dst
}

func (d *decoder) moves() (list []Move) {
	for range d.count("moves", MaxHousekeeping, minMove) {
		list = append(list, Move{d.address("address"), d.string("group", MaxNameBytes), d.string("to", MaxJobIDBytes)})
	}
	return list
}

func validateMoves(list []Move) *code.Error {
	if len(list) > MaxHousekeeping {
		return tooMany(uint64(len(list)), "Moves")
	}
	for i, m := range list {
		if m.To == "" || len(m.To) > MaxJobIDBytes || len(m.Group) > MaxNameBytes {
			return invalid("Moves[%d]: To has 1 to %d bytes, and Group at most %d", i, MaxJobIDBytes, MaxNameBytes)
		}
		if err := realAddress("Address", m.Address); err != nil {
			return within(err, "Moves[%d]", i)
		}
	}
	return nil
}

// recordMoves remembers moves, from LevelEnds on. A later move of a message from the same group replaces the earlier
// one. A move of an unknown group or address is ignored.
func (t *tx) recordMoves(list ...Move) {
	x := &t.meta.moves
	for _, m := range list {
		id := t.s.names[m.Group]
		if t.meta.FormatLevel < LevelEnds || m.Address > t.meta.Last || id == 0 && m.Group != "" {
			continue
		}
		v := moveValue{min(t.now()+MoveKeptMs, MaxStamp), m.Group, m.To}
		if x.count == 0 {
			x.from, x.due = m.Address, v.end
		}
		key := appendKey2(t.key[:0], kindMove, uint64(m.Address), uint64(id))
		if !t.has(key) {
			x.count++
		}
		x.from = min(x.from, m.Address)
		t.b.Set(key, v.encode(t.val[:0]))
	}
}

// movedHere records a move to a new address of this shard.
func (t *tx) movedHere(from Address, group string, to Address) {
	t.recordMoves(Move{from, group, JobID("", t.meta.Options.Partition, to)})
}

// originOf returns the Origin for a copy of a message in its own shard.
func (t *tx) originOf(m *StoredMessage) string {
	if t.meta.FormatLevel < LevelEnds {
		return ""
	}
	return m.IdempotencyKey("", t.meta.Options.Partition)
}

// forgetMoves removes the moves beyond maxMoves, and at most maxForget that are old enough.
func (t *tx) forgetMoves() {
	x := &t.meta.moves
	if x.count <= maxMoves && (t.clamped || !x.overdue(t.meta.Clock)) {
		return
	}
	it := openIter(t.r, appendKey1(nil, kindMove, uint64(x.from)), []byte{kindMove + 1})
	defer it.Close()
	for n, ok := 0, it.First(); ok; n, ok = n+1, it.Next() {
		raw, err := it.Value()
		check(err)
		var v moveValue
		check(v.decode(raw))
		x.from, _ = addressAndGroup(it.Key())
		if x.due = v.end; x.count <= maxMoves && (v.end > t.meta.Clock || n >= maxForget) {
			return
		}
		t.b.Delete(it.Key())
		x.count, x.forgottenTo = x.count-1, max(x.forgottenTo, x.from)
	}
	check(it.Err())
}

// movesOf reads the moves of one address. Each target ends with @ and a time by which the message was stored there.
func movesOf(r store.Reader, a Address) (list []Move) {
	eachKey(r, appendKey1(nil, kindMove, uint64(a)), appendKey1(nil, kindMove, uint64(a)+1), func(_, value []byte) {
		var v moveValue
		check(v.decode(value))
		list = append(list, Move{a, v.group, fmt.Sprintf("%s@%d", v.to, uint64(v.end-MoveKeptMs+moveSkewMs))})
	})
	return list
}

// moves checks invariant 19.
func (c *checker) moves() {
	var n uint64
	c.each(kindMove, func(key, _ []byte) {
		a, _ := addressAndGroup(key)
		invariant(19, a >= c.meta.moves.from, "the move of %s lies below %s", a, c.meta.moves.from)
		n++
	})
	sameCounts(19, tally{"moves", c.meta.moves.count, n})
}
