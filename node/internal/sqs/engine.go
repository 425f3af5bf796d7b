package sqs

import (
	"context"
	"errors"
	"time"

	"connectrpc.com/connect"
	"go.uber.org/zap"

	"github.com/tierq/tierq/node/internal/apierror"
	"github.com/tierq/tierq/node/internal/sqs/wire"
	"github.com/tierq/tierq/queue/code"
)

const (
	// patience is how long the front waits out a failover. SDKs give up after three attempts within a second.
	patience = 10 * time.Second
	// attemptTimeout ends the wait for a proposal that a change of leader has dropped.
	attemptTimeout = 4 * time.Second
	// The pause before a repeat begins at firstPause, and doubles up to longestPause.
	firstPause   = 2 * time.Millisecond
	longestPause = 100 * time.Millisecond
)

// handler is a unary call of tierq.v1.
type handler[Req, Res any] = func(context.Context, *connect.Request[Req]) (*connect.Response[Res], error)

// once makes a call of tierq.v1.
func once[Req, Res any](ctx context.Context, h handler[Req, Res], m *Req) (*Res, error) {
	resp, err := h(ctx, connect.NewRequest(m))
	if err != nil {
		return nil, err
	}
	return resp.Msg, nil
}

// ask makes a call of tierq.v1 that may be repeated, until no passing fault is in its way.
func ask[Req, Res any](ctx context.Context, h handler[Req, Res], m *Req) (res *Res, err error) {
	err = persist(ctx, func(ctx context.Context) (err error) {
		res, err = once(ctx, h, m)
		return err
	})
	return res, err
}

// persist repeats a step while it fails for a passing fault, within the front's patience. The step's context ends after
// attemptTimeout.
func persist(ctx context.Context, step func(context.Context) error) error {
	var end time.Time
	for pause := firstPause; ; pause = min(2*pause, longestPause) {
		attempt, cancel := context.WithTimeout(ctx, attemptTimeout)
		err := step(attempt)
		cancel()
		if err == nil || !passes(err) {
			return err
		}
		if end.IsZero() {
			end = time.Now().Add(patience)
		}
		if time.Now().After(end) {
			return err
		}
		select {
		case <-time.After(pause):
		case <-ctx.Done():
			return err
		}
	}
}

// passes reports whether a failover, a cold partition's wake, or the end of another change mends a fault.
func passes(err error) bool {
	if _, own := errors.AsType[*wire.Fault](err); own {
		return false
	}
	return refused(err, code.NoLeader, code.Unavailable, code.ShuttingDown, code.QuorumLost, code.Unknown,
		code.ReadOnlyDegraded, code.MetadataReadOnly, code.DeadlineExceeded, code.NotOwner, code.NotReplica,
		code.StaleLeader, code.LeaseExpired, code.Divergent, code.MutationFenced, code.Skipped, code.Backpressure)
}

// refused is code.Is for the refusals of all hosts.
func refused(err error, codes ...code.Code) bool {
	return err != nil && code.Is(apierror.Of(err), codes...)
}

func noQueue() *wire.Fault { return wire.QueueDoesNotExist.With("The specified queue does not exist.") }

// faultOf words an error as SQS does. A refusal without a better name is one that SDKs retry.
func (c *call) faultOf(err error) *wire.Fault {
	if fault, own := errors.AsType[*wire.Fault](err); own {
		return fault
	}
	e := apierror.Of(err)
	if code.Of(err) != nil { // Another host has counted its own refusal.
		c.OnRefusal(e.Code)
	}
	kind := wire.ServiceUnavailable
	switch e.Code {
	case code.UnknownQueue, code.QueueRetired:
		return noQueue()
	case code.Backpressure, code.QuotaExceeded, code.RateLimited, code.StorageHighWatermark, code.QueueFull,
		code.MaxWaitingPulls, code.ConsumerLimit:
		kind = wire.RequestThrottled
	case code.InvalidArgument, code.InvalidName, code.TooLarge, code.BatchTooLarge, code.DelayTooLong:
		kind = wire.InvalidParameterValue
	case code.LimitReached, code.NoPlacement:
		kind = wire.OverLimit
	case code.Malformed: // A host of an older version has answered.
		kind = wire.UnsupportedOperation
	case code.AuthFailed:
		kind = wire.InvalidClientTokenID
	case code.NotPermitted:
		kind = wire.AccessDenied
	case code.Internal:
		kind = wire.InternalError
		if c.http.Context().Err() == nil {
			c.Logger.Error("SQS call failed", zap.String("action", wire.Clip(c.Action)),
				zap.String("request", c.reply.RequestID), zap.Error(err))
		}
	}
	return kind.With("%s: %s", e.Code, apierror.Sentence(e))
}
