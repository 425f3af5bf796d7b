package route

import (
	"context"
	"sync"
	"time"

	"connectrpc.com/connect"

	"github.com/tierq/tierq/internal/ctxtime"
	"github.com/tierq/tierq/node/internal/apierror"
	"github.com/tierq/tierq/queue/code"
)

// Everywhere makes a call about a group in every partition, also in those that are not open yet: first in partition 0,
// which decides, and then in the others side by side. If the queue begins to grow meanwhile, the call goes on with the
// new partitions, so a later opening sees the group as the call has left it. The answers of the open partitions are
// merged. The error is that of the first partition that has one, and has the effect maybe once partition 0 has
// succeeded. The call must be safe to repeat.
func Everywhere[Req, Resp any](ctx context.Context, r *Router, queueName string, m *Req,
	call func(one *Req, p, open int) (*Resp, error), merge func([]*Resp) *Resp) (*connect.Response[Resp], error) {
	done, absent := map[uint64]*Resp{}, map[uint64]bool{}
	failed := func(err error) error {
		if len(done) > 0 {
			return partly(err)
		}
		return err
	}
	for {
		shards, open, err := r.Shards(ctx, queueName)
		if err != nil {
			return nil, failed(err)
		}
		var todo []int
		for p, shard := range shards {
			if done[shard] == nil && (p < open || !absent[shard]) {
				todo = append(todo, p)
			}
		}
		switch {
		case len(todo) == 0:
			out := make([]*Resp, open)
			for p := range out {
				out[p] = done[shards[p]]
			}
			return connect.NewResponse(merge(out)), nil
		case todo[0] == 0:
			todo = todo[:1]
		}
		answers, errs := make([]*Resp, len(todo)), make([]error, len(todo))
		var wg sync.WaitGroup
		for i, p := range todo {
			wg.Go(func() { answers[i], errs[i] = call(InPartition(m, uint32(p)), p, open) })
		}
		wg.Wait()
		var waits error
		for i, p := range todo {
			if errs[i] == nil {
				done[shards[p]] = answers[i]
				continue
			}
			if len(shards) > 1 {
				errs[i] = OfPartition(uint32(p), errs[i])
			}
			switch {
			case p >= open && apierror.Of(errs[i]).Code == code.UnknownGroup:
				absent[shards[p]] = true // it is made later, as it is in partition 0 then
			case p >= open && comes(errs[i]):
				waits = errs[i]
			default:
				return nil, failed(errs[i])
			}
		}
		if waits != nil && ctxtime.Sleep(ctx, growPause) != nil {
			return nil, failed(waits)
		}
	}
}

// growPause is how long a call waits for a partition that is being made.
const growPause = 50 * time.Millisecond

// comes says whether a partition that is not open refuses a call because it is not there yet, or not any more.
func comes(err error) bool {
	c := apierror.Of(err).Code
	return c == code.UnknownPartition || c == code.QueueRetired || c.Info().Class == code.ClassTransient || c.Info().Class == code.ClassRenegotiate
}

// EachEverywhere is Everywhere for a call whose parts are independent of each other.
func EachEverywhere[Req, Resp any](ctx context.Context, r *Router, queueName string, m *Req, h Handler[Req, Resp],
	merge func([]*Resp) *Resp) (*connect.Response[Resp], error) {
	return Everywhere(ctx, r, queueName, m, func(one *Req, _, _ int) (*Resp, error) { return Call(ctx, h, one) }, merge)
}
