package store

import "errors"

// scanPageBytes is about how much a scan reads with one iterator.
const scanPageBytes = 1 << 20

// Each is Scan from the first key.
func (s *Snapshot) Each(f func(key, value []byte) error) error { return s.Scan(nil, f) }

// Scan calls f with every key from a key on, in order. The key and the value are valid during the call only. Scan
// returns the first error, after all keys that could be read before it.
//
// f may wait for long, because no iterator is open meanwhile. An iterator keeps the memtables of its moment in memory,
// so each paced audit and each slow backup would hold a memtable of its own.
func (s *Snapshot) Scan(from []byte, f func(key, value []byte) error) error {
	var page scanPage
	for {
		next, readErr := page.read(s, from)
		if err := page.each(f); err != nil {
			return err
		}
		if next == nil {
			return readErr
		}
		from = next
	}
}

// scanPage is a copy of some consecutive keys and their values.
type scanPage struct {
	data []byte
	ends []int // in data, of each key and then of its value
}

// read fills the page, and returns the first key after it. That is nil at the end, and after an error.
func (p *scanPage) read(s *Snapshot, from []byte) (next []byte, err error) {
	p.data, p.ends = p.data[:0], p.ends[:0]
	it, err := s.NewIter(from, nil)
	if err != nil {
		return nil, err
	}
	for ok := it.First(); ok; ok = it.Next() {
		if len(p.data)+8*len(p.ends) >= scanPageBytes {
			next = append([]byte{}, it.Key()...)
			break
		}
		value, err := it.Value()
		if err != nil {
			return nil, errors.Join(err, it.Close())
		}
		p.add(it.Key(), value)
	}
	if err := it.Close(); err != nil {
		return nil, err
	}
	return next, nil
}

func (p *scanPage) add(key, value []byte) {
	p.data = append(p.data, key...)
	p.ends = append(p.ends, len(p.data), len(p.data)+len(value))
	p.data = append(p.data, value...)
}

func (p *scanPage) each(f func(key, value []byte) error) error {
	for i, start := 0, 0; i < len(p.ends); i, start = i+2, p.ends[i+1] {
		keyEnd, end := p.ends[i], p.ends[i+1]
		if err := f(p.data[start:keyEnd:keyEnd], p.data[keyEnd:end:end]); err != nil {
			return err
		}
	}
	return nil
}
