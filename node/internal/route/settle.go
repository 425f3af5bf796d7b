package route

import (
	"encoding/base64"
	"encoding/binary"
	"slices"
	"sync"

	"github.com/tierq/tierq/node/internal/refusal"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/code"
)

// Settle settles receipts of several partitions side by side. Only a host can tell the partition of a receipt; shards
// are the queue's, by partition. The call fails as a whole only if all receipts are of one partition.
func Settle(receipts []string, shards []uint64,
	settle func(p uint32, receipts []string) (*tierqv1.SettleResponse, error)) (*tierqv1.SettleResponse, error) {
	out := &tierqv1.SettleResponse{Results: make([]*tierqv1.SettleResult, len(receipts))}
	places, parts := map[int][]int{}, map[int][]string{}
	for i, receipt := range receipts {
		shard, ok := shardOfReceipt(receipt)
		if p := slices.Index(shards, shard); ok && p >= 0 {
			places[p], parts[p] = append(places[p], i), append(parts[p], receipt)
		} else {
			out.Results[i] = refusal.SettleResult(code.New(code.InvalidReceipt, ""))
		}
	}
	var wg sync.WaitGroup
	for p, part := range parts {
		if len(part) == len(receipts) {
			return settle(uint32(p), part)
		}
		wg.Go(func() {
			resp, err := settle(uint32(p), part)
			for j, i := range places[p] {
				if err != nil {
					out.Results[i] = refusal.SettleResult(refusal.Of(err))
				} else {
					out.Results[i] = resp.Results[j]
				}
			}
		})
	}
	wg.Wait()
	return out, nil
}

// shardOfReceipt reads the shard of a receipt (queue/FORMAT.md#receipt). The home checks the receipt.
func shardOfReceipt(text string) (uint64, bool) {
	if len(text) < 12 {
		return 0, false
	}
	raw, err := base64.RawURLEncoding.DecodeString(text[:12])
	if err != nil || raw[0] != 1 {
		return 0, false
	}
	return binary.BigEndian.Uint64(raw[1:]), true
}
