package swarm

import (
	"bytes"
	"encoding/binary"
	"errors"
)

// The version, operations and statuses are part of the format (FORMAT.md#calls-of-a-fetch); do not renumber.
const (
	fetchVersion = 1

	fetchOpen      = 1
	fetchAddresses = 2
	fetchList      = 3
	fetchRead      = 4
	fetchKeep      = 5
	fetchRelease   = 6
	fetchScrub     = 7

	statusOK      = 0
	statusBusy    = 1
	statusUnknown = 2
	statusDamaged = 3
	statusFailed  = 4
)

const (
	// MaxFetchMessageBytes bounds a request of a fetch, and a part of a reply.
	MaxFetchMessageBytes = 2 << 20
	// partBytes is the size of the parts in which a source sends a reply.
	partBytes = 64 << 10
	// spanBytes ends a span, and listBytes ends a list. One more pair may go beyond either size.
	spanBytes = 256
	listBytes = 1 << 20

	maxSpans      = listBytes / leastCostBytes
	maxAddresses  = 16 * BucketAddresses
	maxReplyBytes = 2*listBytes + MaxValueBytes
	maxAddress    = 1 << 62
)

var errGarbled = errors.New("the bytes are damaged or cut short")

// span describes neighbouring pairs of the lister. A message is always a span by itself.
type span struct {
	key          []byte // of the first pair
	pairs, bytes uint64
	hash         uint64
}

// fetchRequest is a member's call. Each operation uses some of the fields.
type fetchRequest struct {
	op                     byte
	shard, member, listing uint64
	minIndex, lineage      uint64
	from, last             uint64 // addresses
	keys                   Range
	spans                  []span // without sizes and hashes
}

func (q *fetchRequest) numbers() []*uint64 {
	return []*uint64{&q.shard, &q.member, &q.listing, &q.minIndex, &q.lineage, &q.from, &q.last}
}

func (q *fetchRequest) encode() []byte {
	b := appendNumbers([]byte{fetchVersion, q.op}, q.numbers())
	b = appendField(appendField(b, q.keys.Lower), q.keys.Upper)
	return appendSum(appendSpans(b, q.spans, false), 0)
}

func decodeFetchRequest(raw []byte) (q fetchRequest, err error) {
	d := decoder{}
	if q.op, d.rest, err = unseal(raw); err != nil {
		return q, err
	}
	d.numbers(q.numbers())
	q.keys = Range{d.field(MaxKeyBytes), d.field(MaxKeyBytes)}
	q.spans = d.spans(false)
	return q, d.end()
}

// unseal checks a request or a reply, and returns its operation or status.
func unseal(raw []byte) (tag byte, body []byte, err error) {
	if len(raw) < 6 || !sumFits(raw) {
		return 0, nil, errGarbled
	}
	if raw[0] != fetchVersion {
		return 0, nil, errMalformed
	}
	return raw[1], raw[2 : len(raw)-4], nil
}

// opened is the reply to fetchOpen.
type opened struct {
	index, lineage uint64
	// These fields are the State's Sizes, split at the member's last address.
	totalBytes, newBytes, oldBytes uint64
	anchor                         []byte
}

func (o *opened) numbers() []*uint64 {
	return []*uint64{&o.index, &o.lineage, &o.totalBytes, &o.newBytes, &o.oldBytes}
}

func (o *opened) append(b []byte) []byte { return appendField(appendNumbers(b, o.numbers()), o.anchor) }

func decodeOpened(body []byte) (o opened, err error) {
	d := decoder{rest: body}
	d.numbers(o.numbers())
	o.anchor = d.field(listBytes)
	return o, d.end()
}

// spanList is the reply to fetchList: the spans hold every pair that the lister has in keys.
type spanList struct {
	keys  Range
	spans []span
}

func (l spanList) append(b []byte) []byte {
	return appendSpans(appendField(appendField(b, l.keys.Lower), l.keys.Upper), l.spans, true)
}

// decodeSpanList accepts only a list that covers a front part of the asked range.
func decodeSpanList(body []byte, asked Range) (l spanList, err error) {
	d := decoder{rest: body}
	l.keys = Range{d.field(MaxKeyBytes), d.field(MaxKeyBytes)}
	l.spans = d.spans(true)
	d.require(bytes.Equal(l.keys.Lower, asked.Lower) && !below(asked.Upper, l.keys.Upper))
	if n := len(l.spans); n == 0 {
		d.require(bytes.Equal(l.keys.Upper, asked.Upper))
	} else {
		d.require(!below(l.spans[0].key, l.keys.Lower) && below(l.spans[n-1].key, l.keys.Upper))
	}
	d.require(l.bytes() < maxReplyBytes)
	return l, d.end()
}

func (l spanList) bytes() (n uint64) {
	for _, s := range l.spans {
		n += s.bytes
	}
	return n
}

// limit returns a key above all pairs of span i.
func (l spanList) limit(i int) []byte {
	if i+1 < len(l.spans) {
		return l.spans[i+1].key
	}
	return l.keys.Upper
}

func appendSpans(b []byte, spans []span, hashed bool) []byte {
	var before []byte
	for _, s := range spans {
		shared := 0
		for shared < min(len(before), len(s.key)) && before[shared] == s.key[shared] {
			shared++
		}
		b = appendField(binary.AppendUvarint(b, uint64(shared)), s.key[shared:])
		if b = binary.AppendUvarint(b, s.pairs); hashed {
			b = binary.BigEndian.AppendUint64(binary.AppendUvarint(b, s.bytes), s.hash)
		}
		before = s.key
	}
	return b
}

// appendRuns writes ascending addresses, none below from, as gaps and lengths.
func appendRuns(b []byte, from uint64, addresses []uint64) []byte {
	for len(addresses) > 0 {
		first, n := addresses[0], uint64(1)
		for n < uint64(len(addresses)) && addresses[n] == first+n {
			n++
		}
		b = binary.AppendUvarint(binary.AppendUvarint(b, first-from), n)
		from, addresses = first+n, addresses[n:]
	}
	return b
}

func decodeRuns(body []byte, from, last uint64) (addresses []uint64, err error) {
	d := decoder{rest: body}
	for len(d.rest) > 0 {
		from += d.number(maxAddress)
		n := d.number(uint64(maxAddresses - len(addresses)))
		for d.require(n > 0 && from+n-1 <= last); n > 0; n, from = n-1, from+1 {
			addresses = append(addresses, from)
		}
	}
	return addresses, d.end()
}

func appendNumbers(b []byte, numbers []*uint64) []byte {
	for _, n := range numbers {
		b = binary.AppendUvarint(b, *n)
	}
	return b
}

func appendField(b, field []byte) []byte {
	return append(binary.AppendUvarint(b, uint64(len(field))), field...)
}

// eachPair walks the payload of a span.
func eachPair(payload []byte, yield func(key, value []byte) error) error {
	for d := (decoder{rest: payload}); len(d.rest) > 0; {
		key, value := d.field(MaxKeyBytes), d.field(MaxValueBytes)
		if d.bad || len(key) == 0 {
			return errGarbled
		}
		if err := yield(key, value); err != nil {
			return err
		}
	}
	return nil
}

// decoder reads fields that alias its input. After a fault, no input is left and all fields are zero.
type decoder struct {
	rest []byte
	bad  bool
}

func (d *decoder) require(ok bool) bool {
	if !ok {
		d.rest, d.bad = nil, true
	}
	return !d.bad
}

func (d *decoder) end() error {
	if !d.require(len(d.rest) == 0) {
		return errGarbled
	}
	return nil
}

func (d *decoder) number(most uint64) uint64 {
	n, size := binary.Uvarint(d.rest)
	if !d.require(size > 0 && n <= most) {
		return 0
	}
	d.rest = d.rest[size:]
	return n
}

func (d *decoder) numbers(into []*uint64) {
	for _, n := range into {
		*n = d.number(1<<64 - 1)
	}
}

func (d *decoder) take(n uint64) (b []byte) {
	if d.require(n <= uint64(len(d.rest))) {
		b, d.rest = d.rest[:n:n], d.rest[n:]
	}
	return b
}

func (d *decoder) field(mostBytes uint64) []byte { return d.take(d.number(mostBytes)) }

// spans reads to the end of the input.
func (d *decoder) spans(hashed bool) (spans []span) {
	var before, keys []byte
	for len(d.rest) > 0 {
		shared, at := d.number(uint64(len(before))), len(keys)
		keys = append(append(keys, before[:shared]...), d.field(MaxKeyBytes-shared)...)
		s := span{key: keys[at:len(keys):len(keys)], pairs: d.number(spanBytes)}
		if hashed {
			s.bytes = d.number(maxReplyBytes)
			if hash := d.take(8); !d.bad {
				s.hash = binary.BigEndian.Uint64(hash)
			}
		}
		if !d.require(below(before, s.key) && s.pairs > 0 && len(spans) < maxSpans) {
			return nil
		}
		spans, before = append(spans, s), s.key
	}
	return spans
}

func below(a, b []byte) bool { return bytes.Compare(a, b) < 0 }

func addressKey(address uint64) []byte {
	return binary.BigEndian.AppendUint64([]byte{kindMessage}, address)
}

func isInPlace(key []byte) bool { return len(key) == 9 && key[0] == kindMessage }

func isMessage(key []byte) bool { return key[0] == kindMessage || key[0] == kindParked }
