package client

import (
	"context"
	"fmt"
	"time"

	"go.uber.org/zap"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/code"
)

// Scope says what waits after a release with a delay.
type Scope string

// The scopes.
const (
	// ScopeMessage delays only the message.
	ScopeMessage Scope = ""
	// ScopeKey holds all messages of its key. The queue must have key order, or the group must be fair or have a limit
	// per key.
	ScopeKey Scope = "key"
	// ScopeGroup holds all messages of the group, in all partitions.
	ScopeGroup Scope = "group"
)

// MaxHold bounds the delay of a release that holds a key or a group.
const MaxHold = 12 * time.Hour

// Hold is the error of a Handler that was told to slow down. The message counts no attempt and comes again after Delay,
// and nothing of its Scope is handed out until then. The consumer gives back what it has fetched ahead of that scope.
//
// A Delay above MaxHold is cut to MaxHold if the scope is a key or the group, and else as that of a NackAfter. If the
// group cannot hold a key, only the message is delayed, with a warning in the log.
type Hold struct {
	Delay time.Duration
	Scope Scope
	// Err may say why.
	Err error
}

func (e *Hold) Error() string {
	if e.Err == nil {
		return fmt.Sprintf("held for %s", e.Delay)
	}
	return fmt.Sprintf("held for %s: %v", e.Delay, e.Err)
}

// Unwrap returns the reason.
func (e *Hold) Unwrap() error { return e.Err }

func (e *Hold) settling() *settling {
	s := releasing()
	if s.delay = max(e.Delay, 0); s.delay > 0 && e.Scope != ScopeMessage {
		s.delay, s.hold = min(s.delay, MaxHold), e.Scope
	}
	return s
}

// ReleaseOptions change a release. The zero value is a plain Release.
type ReleaseOptions struct {
	// Delay is when the messages come again. It is cut to the queue's MaxDelay, or to 12 h if that is more.
	Delay time.Duration
	// Hold lasts for Delay, which is cut to MaxHold. A hold never ends a longer one, and outlasts a failover.
	Hold Scope
	// Reason says that no handler could start the messages, and GiveUpAfter bounds their waiting, as in [Unhandled].
	Reason      string
	GiveUpAfter time.Duration
}

// ReleaseWith is Release with options. A host that has released a message without its delay gives LIMIT_REACHED with
// effect maybe.
func (c *Client) ReleaseWith(ctx context.Context, queue, group string, o ReleaseOptions,
	receipts ...string) ([]Settled, error) {
	e := checkText("a hold", string(o.Hold))
	if o.Delay < 0 {
		e = code.New(code.InvalidArgument, "Delay: %v is below zero: use a longer time, or 0", o.Delay)
	}
	if o.GiveUpAfter < 0 {
		e = code.New(code.InvalidArgument, "GiveUpAfter: %v is below zero: use a longer time, or 0", o.GiveUpAfter)
	}
	if e != nil {
		return settleAll(receipts, e), e
	}
	s := &settling{
		kind: "release", delay: o.Delay, hold: o.Hold,
		reason: cutText(o.Reason, maxReasonBytes), giveUp: o.GiveUpAfter, unsent: o.Reason != "",
	}
	return c.settle(ctx, homeOf(queue, group), nil, s, receipts)
}

// ignored returns an error if a host has answered OK to a release without knowing its delay.
func (s *settling) ignored(r *tierqv1.SettleResult) *code.Error {
	if s.kind != "release" || s.delay <= 0 || r.NotBeforeUnixMs != 0 {
		return nil
	}
	return code.Maybe(code.LimitReached, nil, "the message was released without its delay and hold, which an older "+
		"host ignores: finish the upgrade of the fleet")
}

// takeHeld takes out the messages that wait for a handler and that the hold of a message covers.
func (l *consumer) takeHeld(j *job, scope Scope) []*job {
	if scope == ScopeMessage || scope == ScopeKey && len(j.Key) == 0 {
		return nil
	}
	return l.backlog.takeAll(func(other *job) bool {
		return scope == ScopeGroup || other.Partition == j.Partition && string(other.Key) == string(j.Key)
	})
}

// settleHold releases a message with a hold. If an older host refuses the hold, the message is still delayed.
func (l *consumer) settleHold(ctx context.Context, j *job, s *settling) []Settled {
	rs, _ := j.lane.settle(ctx, s, []string{j.Receipt})
	if len(rs) != 1 || rs[0].Err == nil || rs[0].Err.Code != code.InvalidArgument {
		return rs
	}
	l.warn("a Hold was refused, so only its message is delayed", j, zap.String("error", rs[0].Err.Error()))
	plain := *s
	plain.hold = ScopeMessage
	rs, _ = j.lane.settle(ctx, &plain, []string{j.Receipt})
	return rs
}
