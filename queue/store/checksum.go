package store

import (
	"encoding/binary"
	"hash/crc32"
	"math/bits"
)

// A block ends with its CRC-32C, rotated and raised by these constants of Pebble's table format.
const (
	maskRotation = 17
	maskDelta    = 0xa282ead8
)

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
