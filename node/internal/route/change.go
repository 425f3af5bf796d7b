package route

import (
	"context"
	"sync/atomic"
	"time"

	"connectrpc.com/connect"

	"github.com/tierq/tierq/internal/ctxtime"
	"github.com/tierq/tierq/node/internal/apierror"
	"github.com/tierq/tierq/queue/code"
)

// changePatience is how long Retry repeats a call that a partition refuses for now. It outlasts an election.
const changePatience = 3 * time.Second

// Retry repeats one partition's part of a change while the partition refuses only for now. A change that fails in some
// partitions has the effect maybe, and clients do not repeat a reset, purge, deletion or new policy after that.
func Retry[Resp any](ctx context.Context, call func() (Resp, error)) (Resp, error) {
	for until := time.Now().Add(changePatience); ; {
		res, err := call()
		if err == nil {
			return res, nil
		}
		e := apierror.Of(err)
		if e.Effect != code.EffectNone || e.Code.Info().Class != code.ClassTransient || time.Now().After(until) ||
			ctxtime.Sleep(ctx, growPause) != nil {
			return res, err
		}
	}
}

// ChangeEach is Each for a call that changes something. If it fails in one partition and may have succeeded in another,
// the error says so, and has the effect maybe.
func ChangeEach[Req, Resp any](h Handler[Req, Resp], merge func([]*Resp) *Resp) Spread[Req, Resp] {
	return func(ctx context.Context, m *Req, n int) (*Resp, error) {
		var changed atomic.Bool
		out, err := Each(func(ctx context.Context, req *connect.Request[Req]) (*connect.Response[Resp], error) {
			res, err := Retry(ctx, func() (*connect.Response[Resp], error) { return h(ctx, req) })
			if err == nil || apierror.Of(err).Effect != code.EffectNone {
				changed.Store(true)
			}
			return res, err
		}, merge)(ctx, m, n)
		if err != nil && changed.Load() {
			return nil, partly(err)
		}
		return out, err
	}
}

// partly turns one partition's error into that of a change which other partitions may have made.
func partly(err error) error {
	e := *apierror.Of(err)
	e.Effect = code.EffectMaybe
	e.Text = apierror.Sentence(&e) + "; other partitions may have made the change"
	return &e
}
