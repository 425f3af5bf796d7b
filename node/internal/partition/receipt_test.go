package partition

import (
	"math"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/home"
)

func FuzzAcceptedAddress(f *testing.F) {
	f.Add(uint64(1), uint64(math.MaxUint64), "")
	f.Add(uint64(math.MaxUint64), uint64(0), strings.Repeat("\n", 87))
	f.Add(uint64(0x0102030405060708), uint64(7), strings.Repeat("=", 87))
	receipts := home.NewReceipts([]byte("secret"))
	f.Fuzz(func(t *testing.T, address, other uint64, text string) {
		r := home.Receipt{
			Shard: other, Recovery: other, Group: queue.GroupID(other), Address: queue.Address(address),
			Lease: queue.LeaseName{Epoch: queue.Epoch(other), Number: other},
		}
		require.Equal(t, r.Address, acceptedAddress(receipts.Encode(r)))
		require.NotPanics(t, func() { acceptedAddress(text) })
	})
}
