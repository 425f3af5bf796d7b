package store

import (
	"errors"
	"fmt"
	"hash/crc32"
	"slices"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/cockroachdb/pebble/v2/sstable/block"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// maxRestoredBytes bounds a block in which a bit is restored, because the chance of a false repair grows with the
// block (DESIGN.md#repairs).
const maxRestoredBytes = 32 << 10

// restoreBit turns a single flipped bit of the block at [from, to) back, and says whether it did. It is the last resort
// for a block that cannot be cut out because other shards need it.
func (s *Store) restoreBit(t pebble.SSTableInfo, from, to int64) bool {
	if to-from <= crc32.Size || to-from > maxRestoredBytes {
		return false
	}
	path := s.tablePath(t)
	f, err := s.opts.FS.OpenReadWrite(path, vfs.WriteCategoryUnspecified)
	if err != nil {
		return false
	}
	defer f.Close()
	raw := make([]byte, to-from)
	if _, err := f.ReadAt(raw, from); err != nil {
		return false
	}
	bit, ok := flippedBit(raw)
	if !ok {
		return false
	}
	offset := from + int64(bit/8)
	s.emptyCache() // which may hold the block from before the damage: a comparison must read the file
	err = s.guardRepair(t, from, func() error {
		_, err := f.WriteAt([]byte{raw[bit/8] ^ 1<<(bit%8)}, offset)
		return errors.Join(err, f.Sync())
	})
	if err != nil {
		s.backgroundError(fmt.Errorf("restore a flipped bit at offset %d of %s: %w", offset, path, err))
		return false
	}
	s.logErrorf("store: restored a flipped bit at offset %d of %s by the block's checksum: check the disk",
		offset, path)
	return true
}

// guardRepair gives the repair of the block at an offset to Options.GuardRepair.
func (s *Store) guardRepair(t pebble.SSTableInfo, offset int64, repair func() error) error {
	if s.opts.GuardRepair == nil {
		return repair()
	}
	var layout *sstable.Layout
	r, err := s.openTable(&medium{buffered: true}, t)
	if err == nil {
		defer r.Close()
		layout, err = r.Layout()
	}
	// The index says whose keys a data block holds: the block itself may lie. Any other block serves the whole file.
	isData := err == nil && slices.ContainsFunc(layout.Data, func(b block.HandleWithProperties) bool {
		return int64(b.Offset) == offset
	})
	return s.opts.GuardRepair(func(shard uint64) bool {
		lower, upper := appendPrefix(nil, shard, 0), shardEnd(shard)
		if tables, err := s.tables(lower, upper); err == nil && !hasFileOf(tables, t) {
			return false
		}
		if !isData {
			return true
		}
		blocks, err := dataBlocks(r, layout, lower, upper)
		return err != nil || slices.ContainsFunc(blocks, func(b block.Handle) bool { return int64(b.Offset) == offset })
	}, repair)
}

// emptyCache evicts all blocks by reserving the whole cache for a moment. Pebble has no call that evicts one block.
func (s *Store) emptyCache() { s.cache.Reserve(int(s.cache.MaxSize()))() }
