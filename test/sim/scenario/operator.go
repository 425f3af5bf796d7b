//go:build sim && linux && amd64

package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/code"
	"github.com/tierq/tierq/test/sim/internal/check"
)

// An operation is an admin call on a queue and a host. It notes what the answer promises, and verify checks that.
type operation struct {
	name string
	do   func(u *users, ctx context.Context, q *queue, h *host) error
	// refusals are the codes with which the fleet may refuse the call, beside those that ask for another try.
	refusals []code.Code
}

// errUnfit says that an operation was not tried.
var errUnfit = errors.New("does not apply")

// placementOperations change where a queue is served, which its users must not notice.
var placementOperations = []operation{
	{"move the leader", (*users).moveLeader, []code.Code{code.InvalidArgument, code.Divergent}},
	{"move the group", (*users).moveGroup, []code.Code{code.InvalidArgument, code.NotReplica, code.Divergent}},
	{"rebuild", (*users).rebuildAny, []code.Code{code.InvalidArgument, code.ReplicaNeeded, code.NoPlacement}},
	{"change the layout", (*users).changeLayout, []code.Code{code.NoPlacement}},
	{"drain", (*users).changeDrain, nil},
	{"compare", func(u *users, ctx context.Context, q *queue, _ *host) error {
		_, err := u.client.CheckShard(ctx, q.name, 0, nil) // A difference is an event, which ends the run.
		return err
	}, nil},
}

var pausing = operation{"pause", (*users).pauseAny, nil}

var operations = append([]operation{
	{"create", func(u *users, _ context.Context, _ *queue, _ *host) error {
		if len(u.live()) >= 6 {
			return errUnfit
		}
		u.addQueue(u.anyWorkload(12 * sec))
		return nil
	}, nil},
	{"delete", (*users).deleteAny, []code.Code{code.UnknownQueue}},
	{"grow", (*users).grow, []code.Code{code.NoPlacement}},
	{"back up", func(u *users, ctx context.Context, q *queue, _ *host) error { return u.save(ctx, q) }, nil},
	{"redrive", (*users).startRedrive, nil},
	pausing,
}, placementOperations...)

// operate makes admin calls until the users are quiet.
func (u *users) operate() {
	for ; !u.quiet; time.Sleep(u.upTo(2 * sec)) {
		if len(u.live()) > 0 {
			u.try(pick(u.run, operations...), pick(u.run, u.live()...))
		}
	}
}

// try makes an admin call, with any full host.
func (u *users) try(o operation, q *queue) {
	h, began := pick(u.run, u.fullHosts()...), u.world.Elapsed()
	err := attempt(5*sec, func(ctx context.Context) error { return o.do(u, ctx, q, h) })
	if errors.Is(err, errUnfit) {
		return
	}
	u.say("admin", "%s (%s, %v) since %.4f: %v", o.name, q.name, h, began.Seconds(), err)
	if u.checkError(o.name, err, o.refusals...); err == nil {
		u.count("operation: " + o.name)
	}
}

// checkError checks G8: an error has a code, which asks for another try or is one of the call's refusals.
func (f *fleet) checkError(call string, err error, refusals ...code.Code) {
	if err == nil || errors.Is(err, context.DeadlineExceeded) || code.Is(err, refusals...) {
		return
	}
	e := code.Of(err)
	if e == nil {
		f.fail("G8: %s fails without a code: %v", call, err)
	}
	class := e.Code.Info().Class
	diskFailed := slices.ContainsFunc(f.hosts, func(h *host) bool { return h.DiskErrors > 0 })
	switch {
	case class == code.ClassTransient, class == code.ClassRenegotiate:
	case diskFailed && code.Is(err, code.Internal, code.Divergent):
	case e.Code == code.ClockSkew && f.clocks.Spread(time.Time{}) > 0:
	case call == "rebuild" && e.Code == code.LimitReached && strings.Contains(e.Text, "as many moves as they may"):
	case code.Is(err, code.LimitReached, code.UnknownHost) && f.namesUnjoinedHost(e):
	default:
		f.fail("G8: %s is refused for no reason: %v", call, err)
	}
}

// namesUnjoinedHost says whether a refusal is about a listed host that has never joined. That host can get no work, and
// may be too old for the call's command.
func (f *fleet) namesUnjoinedHost(e *code.Error) bool {
	return slices.ContainsFunc(f.hosts, func(h *host) bool {
		says := func(what string) bool { return strings.Contains(e.Text, fmt.Sprintf("host %d %s", h.id, what)) }
		return !slices.Contains(f.members, h.Name) &&
			(says("has not reported a version") || says("is not in the fleet"))
	})
}

// hadNoEffect says whether an answer promises that its call has changed nothing.
func hadNoEffect(err error) bool {
	e := code.Of(err)
	return e != nil && e.Effect == code.EffectNone
}

// noteAnswer records the outcome of a call that sets a value.
func noteAnswer[T comparable](s *check.Setting[T], v T, err error) {
	if err == nil {
		s.Confirmed(v)
	} else if !hadNoEffect(err) {
		s.Unsure(v)
	}
}

// A promise is the effect that the answer to an admin call has claimed. It must hold once the fleet has settled.
type promise struct {
	what  string
	queue *queue // Its deletion ends the promise. It may be nil.
	holds func(context.Context) error
}

func (u *users) promise(q *queue, what string, holds func(context.Context) error) {
	what = fmt.Sprintf("%s, answered at %.4f", what, u.world.Elapsed().Seconds())
	u.promises = append(u.promises, promise{what, q, holds})
}

func (u *users) checkPromisedEffects() {
	for _, p := range u.promises {
		if p.queue == nil || !p.queue.deleted {
			u.within(recoveryTime, "admin: an answer does not hold: "+p.what, p.holds)
			u.count("total: effects of admin calls checked")
		}
	}
}

// anyPartition lets the seed choose a partition of q.
func (u *users) anyPartition(ctx context.Context, q *queue) (*tierqv1.Partition, error) {
	at, err := u.client.LocateQueue(ctx, q.name)
	if err != nil {
		return nil, err
	}
	return pick(u.run, at.Partitions...), nil
}

func (u *users) onShard(ctx context.Context, q *queue, do func(shard uint64) error) error {
	p, err := u.anyPartition(ctx, q)
	if err != nil {
		return err
	}
	return do(p.Shard)
}
