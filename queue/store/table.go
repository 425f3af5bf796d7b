package store

import (
	"bytes"
	"context"
	"slices"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/cockroachdb/pebble/v2/sstable/block"
	"github.com/cockroachdb/pebble/v2/sstable/block/blockkind"
	"github.com/cockroachdb/pebble/v2/sstable/colblk"
)

// openTable opens a table with a reader that has no block cache. Closing the reader closes the file.
func (s *Store) openTable(m *medium, t pebble.SSTableInfo) (*sstable.Reader, error) {
	if err := m.open(s.opts.FS, s.tablePath(t)); err != nil {
		return nil, err
	}
	readable, err := sstable.NewSimpleReadable(m)
	var r *sstable.Reader
	if err == nil {
		r, err = sstable.NewReader(context.Background(), readable, s.tableOptions)
	}
	if err != nil {
		_ = m.Close()
	}
	return r, err
}

// scrubTable checks the blocks of a table that a read of an incarnation can meet. Pebble's own ValidateBlockChecksums
// would read the other shards' blocks too, and decompress them all.
func (s *Store) scrubTable(m *medium, t pebble.SSTableInfo, sp *space) error {
	r, err := s.openTable(m, t)
	if err != nil {
		return err
	}
	defer r.Close()
	lower, upper := clip(t, sp.prefix, sp.end)
	layout, err := r.Layout()
	if IsDamaged(err) {
		return walkTable(r, lower, upper) // the damaged part of the index may be another shard's
	} else if err != nil {
		return err
	}
	data, err := dataBlocks(r, layout, lower, upper)
	if err != nil {
		return err
	}
	shared := append(layout.ValueBlock, layout.RangeDel)
	for _, f := range layout.Filter {
		shared = append(shared, f.Handle)
	}
	for _, b := range shared {
		if err := checkBlock(m, b, 0); err != nil {
			return err
		}
	}
	for _, b := range data {
		if err := checkBlock(m, b, blockEnd(data[len(data)-1])); err != nil {
			return err
		}
	}
	return nil
}

// clip narrows a range to a table's bounds: the file of a virtual table also holds keys that were cut out.
func clip(t pebble.SSTableInfo, lower, upper []byte) (lo, up []byte) {
	return slices.MaxFunc([][]byte{lower, t.Smallest.UserKey}, bytes.Compare),
		slices.MinFunc([][]byte{upper, tableEnd(t)}, bytes.Compare)
}

// tableEnd is the first key above a table.
func tableEnd(t pebble.SSTableInfo) []byte {
	if t.Largest.IsExclusiveSentinel() {
		return t.Largest.UserKey
	}
	return append(slices.Clone(t.Largest.UserKey), 0)
}

// dataBlocks lists the blocks that can hold keys in [lower, upper).
func dataBlocks(r *sstable.Reader, layout *sstable.Layout, lower, upper []byte) (list []block.Handle, err error) {
	list = layout.Index
	if layout.TopIndex.Length != 0 {
		if list, err = appendIndexed(nil, r, layout.TopIndex, lower, upper); err != nil {
			return nil, err
		}
	}
	var data []block.Handle
	for _, index := range list {
		if data, err = appendIndexed(data, r, index, lower, upper); err != nil {
			return nil, err
		}
	}
	return data, nil
}

// appendIndexed appends the entries of an index block for [lower, upper). Tables of pebbleFormat are columnar.
func appendIndexed(dst []block.Handle, r *sstable.Reader, index block.Handle, lower, upper []byte,
) ([]block.Handle, error) {
	buf, err := r.BlockReader().Read(context.Background(), block.NoReadEnv, nil, index, blockkind.SSTableIndex,
		func(*block.Metadata, []byte) error { return nil })
	if err != nil {
		return nil, err
	}
	defer buf.Release()
	var it colblk.IndexIter
	if err := it.Init(r.Comparer, buf.BlockData(), block.NoTransforms); err != nil {
		return nil, err
	}
	for ok := it.SeekGE(lower); ok; ok = it.SeparatorLT(upper) && it.Next() {
		b, err := it.BlockHandleWithProperties()
		if err != nil {
			return nil, err
		}
		dst = append(dst, b.Handle)
	}
	return dst, nil
}

// walkTable reads a range of a table as an iterator of the store would.
func walkTable(r *sstable.Reader, lower, upper []byte) error {
	it, err := r.NewIter(sstable.NoTransforms, lower, upper, sstable.AssertNoBlobHandles)
	if err != nil {
		return err
	}
	defer it.Close()
	for kv := it.SeekGE(lower, 0); kv != nil; kv = it.Next() {
		if _, _, err := kv.Value(nil); err != nil {
			return err
		}
	}
	return it.Error()
}

func blockEnd(b block.Handle) int64 { return int64(b.Offset + b.Length + block.TrailerLen) }

// checkBlock compares a block with its checksum, and may read on to the offset ahead.
func checkBlock(m *medium, b block.Handle, ahead int64) error {
	if b.Length == 0 {
		return nil
	}
	raw, err := m.bytes(int64(b.Offset), blockEnd(b), ahead)
	if err != nil {
		return err
	}
	return checkSum(raw, int64(b.Offset))
}
