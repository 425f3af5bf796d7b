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

// changePatience is how long ChangeEach repeats a call that a partition refuses for now. It outlasts an election.
const changePatience = 3 * time.Second

// ChangeEach is Each for a call that deletes messages or a group's progress. If it fails in one partition and may have
// succeeded in another, the error says so, and has the effect maybe. Clients do not repeat every call after such an
// error, so a partition that refuses only for now is asked again here.
func ChangeEach[Req, Resp any](h Handler[Req, Resp], merge func([]*Resp) *Resp) Spread[Req, Resp] {
	return func(ctx context.Context, m *Req, n int) (*Resp, error) {
		var changed atomic.Bool
		until := time.Now().Add(changePatience)
		out, err := Each(func(ctx context.Context, req *connect.Request[Req]) (*connect.Response[Resp], error) {
			for {
				res, err := h(ctx, req)
				if err == nil || apierror.Of(err).Effect != code.EffectNone {
					changed.Store(true)
					return res, err
				}
				if apierror.Of(err).Code.Info().Class != code.ClassTransient || time.Now().After(until) ||
					ctxtime.Sleep(ctx, growPause) != nil {
					return nil, err
				}
			}
		}, merge)(ctx, m, n)
		if err == nil || !changed.Load() {
			return out, err
		}
		partly := *apierror.Of(err)
		partly.Effect = code.EffectMaybe
		partly.Text = apierror.Sentence(&partly) + "; other partitions may have made the change"
		return nil, &partly
	}
}
