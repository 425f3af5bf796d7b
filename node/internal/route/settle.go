package route

import (
	"context"
	"encoding/base64"
	"encoding/binary"
	"slices"
	"sync"
	"time"

	"github.com/tierq/tierq/internal/ctxtime"
	"github.com/tierq/tierq/node/internal/apierror"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/code"
)

// Settle settles receipts of several partitions side by side. Only a host can tell the partition of a receipt; shards
// are the queue's, by partition. The call fails as a whole if all receipts are of one partition, or if every partition
// that was asked refuses the request itself.
func Settle(receipts []string, shards []uint64,
	settle func(p uint32, receipts []string) (*tierqv1.SettleResponse, error)) (*tierqv1.SettleResponse, error) {
	out := &tierqv1.SettleResponse{Results: make([]*tierqv1.SettleResult, len(receipts))}
	places, parts := map[int][]int{}, map[int][]string{}
	for i, receipt := range receipts {
		shard, ok := shardOfReceipt(receipt)
		if p := slices.Index(shards, shard); ok && p >= 0 {
			places[p], parts[p] = append(places[p], i), append(parts[p], receipt)
		} else {
			out.Results[i] = apierror.SettleResult(code.New(code.InvalidReceipt, ""))
		}
	}
	if len(parts) == 0 { // The receipts may be wrong only because the group is.
		if _, err := settle(0, receipts); refusesRequest(err) {
			return nil, err
		}
		return out, nil
	}
	var wg sync.WaitGroup
	refusals := make(chan error, len(parts))
	for p, part := range parts {
		if len(part) == len(receipts) {
			return settle(uint32(p), part)
		}
		wg.Go(func() {
			resp, err := settle(uint32(p), part)
			if refusesRequest(err) {
				refusals <- err
			}
			for j, i := range places[p] {
				if err != nil {
					out.Results[i] = apierror.SettleResult(apierror.Of(err))
				} else {
					out.Results[i] = resp.Results[j]
				}
			}
		})
	}
	if wg.Wait(); len(refusals) == len(parts) {
		return nil, <-refusals
	}
	return out, nil
}

// refusesRequest reports whether a settle was refused for something else than its receipts or the state of a home.
func refusesRequest(err error) bool {
	return err != nil && code.Is(apierror.Of(err), code.UnknownGroup, code.UnknownQueue, code.InvalidName,
		code.InvalidArgument)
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

// settlePatience is how long a forwarded settle waits for a home that moves.
const settlePatience = 3 * time.Second

// SettleAnywhere repeats a settle of one partition while the home moves, and hides redirects from the consumer.
func SettleAnywhere(ctx context.Context,
	settle func() (*tierqv1.SettleResponse, error)) (*tierqv1.SettleResponse, error) {
	patience := settlePatience
	if end, ok := ctx.Deadline(); ok {
		patience = min(patience, time.Until(end)/2)
	}
	waiting, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	for {
		out, err := settle()
		redirected := 0
		for i, result := range out.GetResults() {
			if redirects(&code.Error{Code: code.Code(result.Code)}) {
				out.Results[i] = apierror.SettleResult(apierror.Of(Unreached(nil)))
				redirected++
			}
		}
		if err != nil {
			e := apierror.Of(err)
			if e.Effect != code.EffectNone || !redirects(e) && e.Code != code.Unavailable {
				return nil, err
			}
			err = Unreached(err)
		}
		if redirected < len(out.GetResults()) || ctxtime.Sleep(waiting, shortPoll/2) != nil {
			return out, err
		}
	}
}
