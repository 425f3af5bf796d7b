package store

import (
	"encoding/binary"
	"hash/crc32"
	"math/bits"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// A block ends with its CRC-32C, rotated and raised by these constants of Pebble's table format.
const (
	maskRotation = 17
	maskDelta    = 0xa282ead8
)

// maxRestoredBytes bounds a block in which a bit is restored. CRC-32C never takes two flipped bits for one. Wider
// damage looks like one bit with a chance of 1 in 16,000 at this size, which is that of a full block.
const maxRestoredBytes = 32 << 10

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// checksums returns the checksum that a block with its trailer has, and the checksum that the trailer states.
func checksums(raw []byte) (found, stated uint32) {
	n := len(raw) - crc32.Size
	found = bits.RotateLeft32(crc32.Checksum(raw[:n], castagnoli), maskRotation) + maskDelta
	return found, binary.LittleEndian.Uint32(raw[n:])
}

// flippedBit finds the one bit that explains a wrong checksum.
func flippedBit(raw []byte) (bit int, ok bool) {
	found, stated := checksums(raw)
	n := 8 * (len(raw) - crc32.Size)
	if bits.OnesCount32(found^stated) == 1 {
		return n + bits.TrailingZeros32(found^stated), true
	}
	// A CRC is linear: the change that a bit makes depends only on the bit's distance from the end.
	want := bits.RotateLeft32((found-maskDelta)^(stated-maskDelta), -maskRotation)
	for bit, change := n-1, uint32(1); bit >= 0; bit-- {
		if change = change>>1 ^ change&1*crc32.Castagnoli; change == want {
			return bit, true
		}
	}
	return 0, false
}

// restoreBit turns a single flipped bit of the block at [from, to) back, and says whether it did. It is the last resort
// for a block that cannot be cut out because other shards need it.
func (s *Store) restoreBit(path string, from, to int64) bool {
	if to-from <= crc32.Size || to-from > maxRestoredBytes {
		return false
	}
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
	if _, err := f.WriteAt([]byte{raw[bit/8] ^ 1<<(bit%8)}, offset); err != nil || f.Sync() != nil {
		return false
	}
	s.logErrorf("store: restored a flipped bit at offset %d of %s by the block's checksum: check the disk", offset, path)
	return true
}
