package partition

import (
	"encoding/base64"
	"encoding/binary"

	"github.com/tierq/tierq/queue"
)

// acceptedAddress reads the address of a receipt that the home has accepted, without a second check of its MAC. The
// layout is in queue/FORMAT.md#receipt. A text that has no such field gives 0.
func acceptedAddress(receipt string) queue.Address {
	const from = (1 + 4*8) / 3 * 4 // The address begins at a group of four characters.
	const to = from + 12
	var raw [9]byte
	if len(receipt) < to {
		return 0
	}
	if n, err := base64.RawURLEncoding.Decode(raw[:], []byte(receipt[from:to])); err != nil || n != len(raw) {
		return 0
	}
	return queue.Address(binary.BigEndian.Uint64(raw[:]))
}
