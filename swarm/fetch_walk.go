package swarm

import (
	"bytes"

	"github.com/cespare/xxhash/v2"
)

// endOfKeys lies above every key, because no kind is 0xff.
var endOfKeys = []byte{0xff}

// walker moves a Cursor forward, and seeks only across a gap.
type walker struct {
	Cursor
	valid   bool
	err     error
	payload []byte
}

func walk(open func(Range) (Cursor, error), keys Range) (*walker, error) {
	c, err := open(keys)
	if err != nil {
		return nil, err
	}
	w := &walker{Cursor: c}
	w.moved(c.SeekGE(keys.Lower))
	return w, nil
}

func (w *walker) moved(valid bool) {
	if w.valid, w.err = valid, nil; !valid {
		w.err = w.Err()
	}
}

// close ignores the cursor's error, which err has shown before.
func (w *walker) close() { _ = w.Close() }

func (w *walker) before(key []byte) bool { return w.valid && below(w.Key(), key) }

// reach moves to a key, and says whether the key exists.
func (w *walker) reach(key []byte) bool {
	if w.err != nil || w.before(key) {
		w.moved(w.SeekGE(key))
	}
	return w.valid && bytes.Equal(w.Key(), key)
}

// step appends the present pair to the payload, and moves on.
func (w *walker) step() {
	value, err := w.Value()
	if err != nil {
		w.valid, w.err = false, err
		return
	}
	w.payload = appendField(appendField(w.payload, w.Key()), value)
	w.moved(w.Next())
}

// read returns the pairs that stand in the place of a span, valid until the next read. The result is empty if the
// span's first key is absent.
func (w *walker) read(s span, limit []byte) []byte {
	w.payload = w.payload[:0]
	if w.reach(s.key) {
		for n := s.pairs; n > 0 && len(w.payload) < spanBytes && w.before(limit); n-- {
			w.step()
		}
	}
	return w.payload
}

// cut reads the span that begins at the present key.
func (w *walker) cut() span {
	s := span{key: bytes.Clone(w.Key())}
	for w.payload = w.payload[:0]; w.valid && w.Key()[0] == s.key[0] && len(w.payload) < spanBytes; {
		w.step()
		if s.pairs++; isMessage(s.key) {
			break
		}
	}
	s.bytes, s.hash = uint64(len(w.payload)), xxhash.Sum64(w.payload)
	return s
}

func (s span) matches(payload []byte) bool {
	return len(payload) > 0 && uint64(len(payload)) == s.bytes && xxhash.Sum64(payload) == s.hash
}

// sift compares a local key space with a list. It offers each equal span to keep, and returns ranges that hold all
// local pairs but the kept spans. After an error it goes on, and returns the last error instead of the ranges.
func sift(open func(Range) (Cursor, error), l spanList, keep func(i int, payload []byte) bool) ([]Range, error) {
	w, err := walk(open, l.keys)
	if err != nil {
		return nil, err
	}
	defer w.close()
	var strays []Range
	first := w.appendKey(nil) // the first local key after the last kept span
	err = w.err
	for i, stride := 0, 1; i < len(l.spans); i += stride {
		s := l.spans[i]
		if payload := w.read(s, l.limit(i)); s.matches(payload) && keep(i, payload) {
			if below(first, s.key) {
				strays = append(strays, Range{bytes.Clone(first), bytes.Clone(s.key)})
			}
			first = w.appendKey(first[:0])
		}
		if w.err == nil {
			stride = 1
		} else { // each read of a damaged block is slow
			err, stride = w.err, 2*stride
		}
	}
	if err != nil {
		return nil, err
	}
	if len(first) > 0 {
		strays = append(strays, Range{first, bytes.Clone(l.keys.Upper)})
	}
	return strays, nil
}

func (w *walker) appendKey(b []byte) []byte {
	if !w.valid {
		return b
	}
	return append(b, w.Key()...)
}
