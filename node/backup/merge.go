package backup

import (
	"bytes"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"iter"
	"path/filepath"

	"github.com/tierq/tierq/swarm"
)

// cursor walks the live pairs of one pack, and checks the dead pairs on its way.
type cursor struct {
	number     int    // of the pack in the merge
	position   uint64 // of the pair in the pack
	key, value []byte // nil at the end
	next       func() (key, value []byte, ok bool)
	stop       func()
	in         counted
	err        error
}

var errStopped = errors.New("the reader has stopped")

func (c *cursor) read(ctx context.Context, path string, p pack, yield func(key, value []byte) bool) error {
	f, err := openSized(path, p.fileBytes)
	if err != nil {
		return err
	}
	defer f.Close()
	c.in.r = f
	sum, err := swarm.Read(&c.in, func(swarm.Header) error { return nil }, func(key, value []byte) error {
		if c.position < p.keys && p.live.has(c.position) && !yield(key, value) {
			return errStopped
		}
		c.position++
		return ctx.Err()
	})
	if err == nil && (sum.Root != p.root || sum.Keys != p.keys) {
		err = corruptAt(0, "%d pairs with root %x, not %d with %x", sum.Keys, sum.Root, p.keys, p.root)
	}
	if err != nil {
		return fmt.Errorf("%s: %w", path, err)
	}
	return nil
}

// merge walks the live pairs of several packs in the order of keys. A merge that ends without an error has checked
// every byte of every pack. Close it.
type merge struct {
	cursors []*cursor
	head    *cursor // has the current pair; nil at the end, and after an error
	err     error
}

func openMerge(ctx context.Context, at stem, packs []pack) *merge {
	m := &merge{}
	for i, p := range packs {
		c := &cursor{number: i}
		c.next, c.stop = iter.Pull2(func(yield func(key, value []byte) bool) {
			c.err = c.read(ctx, at.pack(p), p, yield)
		})
		m.cursors, m.head = append(m.cursors, c), c
		m.advance()
	}
	return m
}

// advance moves past the current pair, whose key and value become invalid.
func (m *merge) advance() {
	m.head.key, m.head.value, _ = m.head.next()
	m.head, m.err = nil, errors.Join(m.err, m.head.err)
	if m.err != nil {
		return
	}
	for _, c := range m.cursors {
		if c.key != nil && (m.head == nil || bytes.Compare(c.key, m.head.key) < 0) {
			m.head = c
		}
	}
}

// each is a swarm.Each of the remaining pairs.
func (m *merge) each(yield func(key, value []byte) error) error {
	for ; m.head != nil; m.advance() {
		if err := yield(m.head.key, m.head.value); err != nil {
			return err
		}
	}
	return m.err
}

func (m *merge) bytesRead() (n uint64) {
	for _, c := range m.cursors {
		n += c.in.n
	}
	return n
}

func (m *merge) close() {
	for _, c := range m.cursors {
		c.stop()
	}
}

// verifyPacks is verify for a packed partition: the live pairs together must have the manifest's root.
func (p *Partition) verifyPacks(
	ctx context.Context, dir string, meter func(uint64), take func(key, value []byte) error,
) error {
	packs, err := p.readIndex(dir)
	if err != nil {
		return err
	}
	bad := func(format string, args ...any) error {
		return fmt.Errorf("%s: %w", filepath.Join(dir, p.File), corruptAt(0, format, args...))
	}
	if size := sizeOf(packs); size != p.PackBytes {
		return bad("packs of %d bytes, not %d", size, p.PackBytes)
	}
	m := openMerge(ctx, stemOf(dir, p.File), packs)
	defer m.close()
	var digest swarm.Digester
	var last []byte
	err = m.each(func(key, value []byte) error {
		if bytes.Equal(key, last) {
			return bad("key % x is live in two packs", key)
		}
		last = append(last[:0], key...)
		digest.Add(key, value)
		if meter != nil {
			meter(p.Bytes + m.bytesRead())
		}
		if err := take(key, value); err != nil {
			return bad("key % x: %v", key, err)
		}
		return nil
	})
	if err != nil {
		return err
	}
	if s := digest.Sum(); s.Keys != p.Keys || s.Bytes != p.StateBytes || hex.EncodeToString(s.Root[:]) != p.Root {
		return bad("the packs give %d keys, %d bytes and root %x, not %d, %d and %s",
			s.Keys, s.Bytes, s.Root, p.Keys, p.StateBytes, p.Root)
	}
	return nil
}
