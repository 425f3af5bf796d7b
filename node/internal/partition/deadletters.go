package partition

import (
	"context"
	"strings"
	"time"

	"github.com/tierq/tierq/node/api"
	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
	"github.com/tierq/tierq/queue/home"
)

// ListDead lists the group's dead letters, and returns the address to go on from.
func (g Group) ListDead(ctx context.Context, r api.Dead) ([]queue.DeadLetter, queue.Address, error) {
	p := g.p
	if r.ReasonPrefix == "" && r.OlderThan == 0 {
		list, next, err := p.reader.DeadLetters(g.info.ID, r.From, r.Limit, true)
		return list, next, p.readFault(err)
	}
	var out []queue.DeadLetter
	size := 0
	w := p.deadWalk(g.info.ID, r)
	for len(out) < r.Limit && size < maxAnswerBytes && w.next(ctx) {
		full, _, err := p.reader.DeadLetters(g.info.ID, w.at.Address, 1, true)
		if err != nil {
			return nil, 0, p.readFault(err)
		}
		if len(full) == 1 && full[0].Address == w.at.Address {
			out = append(out, full[0])
			size += full[0].Message.Bytes()
		}
	}
	return out, w.from, p.readFault(w.err)
}

// deadWalk goes through the dead letters that a selection lets through, without bodies.
type deadWalk struct {
	p      *Partition
	group  queue.GroupID
	sel    api.Dead
	before queue.Stamp // dead at or before it; 0: whenever
	page   []queue.DeadLetter
	more   queue.Address // behind the page; 0: nothing
	at     queue.DeadLetter
	from   queue.Address // where to go on behind at; 0: the end
	begun  bool
	err    error
}

func (p *Partition) deadWalk(id queue.GroupID, sel api.Dead) *deadWalk {
	w := &deadWalk{p: p, group: id, sel: sel, more: max(sel.From, 1)}
	if sel.OlderThan > 0 {
		if now, age := p.raft.Stamp(), queue.Stamp(sel.OlderThan.Milliseconds()); now > age {
			w.before = now - age
		}
		w.before = max(w.before, 1)
	}
	return w
}

// next moves to the next one; false at the end, at an error, and shortly before the deadline of ctx.
func (w *deadWalk) next(ctx context.Context) bool {
	for {
		for len(w.page) == 0 {
			if w.from = w.more; w.more == 0 || w.begun && short(ctx) {
				return false
			}
			w.begun = true
			if w.page, w.more, w.err = w.p.reader.DeadLetters(w.group, w.more, deadBatch, false); w.err != nil {
				return false
			}
		}
		w.at, w.page = w.page[0], w.page[1:]
		w.from = w.at.Address + 1
		if len(w.page) == 0 {
			w.from = w.more
		}
		if strings.HasPrefix(w.at.Reason, w.sel.ReasonPrefix) && (w.before == 0 || w.at.DeadAt <= w.before) {
			return true
		}
	}
}

// EndMargin is how long before its deadline a long call ends with what it has done.
const EndMargin = 2 * time.Second

// short says whether the deadline of ctx is too near to begin another step.
func short(ctx context.Context) bool {
	end, ok := ctx.Deadline()
	return ctx.Err() != nil || ok && time.Until(end) < EndMargin
}

// RedriveDead gives dead letters back to the group, at the group's home.
func (g Group) RedriveDead(ctx context.Context, r api.Dead) (api.DeadReply, error) {
	if !r.DryRun {
		if err := g.p.needsSureTime(); err != nil { // A redrive begins a life.
			return api.DeadReply{}, err
		}
	}
	return g.dead(ctx, r, (*home.Keeper).Redrive)
}

// PurgeDead removes dead letters, at the group's home.
func (g Group) PurgeDead(ctx context.Context, r api.Dead) (api.DeadReply, error) {
	return g.dead(ctx, r, (*home.Keeper).PurgeDead)
}

// deadBatch is how many dead letters one command treats.
const deadBatch = 512

type deadCall func(k *home.Keeper, ctx context.Context, group string, addresses []queue.Address, limit int) ([]home.DeadResult, error)

// dead treats the named dead letters, or those that the selection lets through.
func (g Group) dead(ctx context.Context, r api.Dead, call deadCall) (_ api.DeadReply, err error) {
	p := g.p
	t := &deadTask{p: p, group: r.Group, call: call, dry: r.DryRun, pace: newPace(r.Rate), left: r.Limit}
	if r.Limit == 0 {
		t.left = int(^uint(0) >> 1)
	}
	if len(r.Addresses) > 0 {
		err = t.named(ctx, g.info.ID, r.Addresses)
	} else {
		err = t.walk(ctx, p.deadWalk(g.info.ID, r))
	}
	if r.DryRun {
		err = p.fence.or(err)
	}
	if err != nil && t.reply.Done > 0 && t.reply.Next != 0 {
		// Part of it is done, which an error would deny: the caller goes on from Next, and meets the error there.
		return t.reply, nil
	}
	return t.reply, p.withHome(r.Group, err)
}

// deadTask is one call about dead letters.
type deadTask struct {
	p     *Partition
	group string
	call  deadCall
	dry   bool
	pace  *pace
	left  int
	reply api.DeadReply
}

func (t *deadTask) named(ctx context.Context, id queue.GroupID, addresses []queue.Address) error {
	for len(addresses) > 0 && t.left > 0 {
		part := addresses[:min(len(addresses), deadBatch, t.left, t.pace.batch())]
		if t.dry {
			if err := t.count(id, part); err != nil {
				return err
			}
		} else if !t.mayGoOn(ctx, len(part)) {
			t.reply.Next = part[0]
			return nil
		} else if err := t.do(ctx, part); err != nil {
			t.reply.Next = part[0]
			return err
		}
		addresses = addresses[len(part):]
		t.left -= len(part)
	}
	if len(addresses) > 0 {
		t.reply.Next = addresses[0]
	}
	return nil
}

func (t *deadTask) count(id queue.GroupID, addresses []queue.Address) error {
	for _, a := range addresses {
		list, _, err := t.p.reader.DeadLetters(id, a, 1, false)
		if err != nil {
			return t.p.readFault(err)
		}
		if len(list) == 1 && list[0].Address == a {
			t.reply.Matched++
		}
	}
	return nil
}

func (t *deadTask) walk(ctx context.Context, w *deadWalk) error {
	for t.left > 0 {
		var part []queue.Address
		start := w.from
		for len(part) < min(deadBatch, t.left, t.pace.batch()) && w.next(ctx) {
			if len(part) == 0 {
				start = w.at.Address
			}
			part = append(part, w.at.Address)
		}
		t.reply.Next = w.from
		switch {
		case w.err != nil:
			return t.p.readFault(w.err)
		case len(part) == 0:
			return nil
		case t.dry:
			t.reply.Matched += len(part)
		case !t.mayGoOn(ctx, len(part)):
			t.reply.Next = start
			return nil
		default:
			if err := t.do(ctx, part); err != nil {
				t.reply.Next = start
				return err
			}
		}
		t.left -= len(part)
	}
	return nil
}

// mayGoOn waits for the time of a step; false when there is not enough left. The first step is always made.
func (t *deadTask) mayGoOn(ctx context.Context, n int) bool {
	if t.reply.Done+t.reply.Skipped > 0 && short(ctx) {
		return false
	}
	return t.pace.wait(ctx, n)
}

// do treats some dead letters. Those about which nothing was decided, or it is not known what, are an error: the home moved, or its quorum is gone.
func (t *deadTask) do(ctx context.Context, addresses []queue.Address) error {
	results, err := t.call(t.p.keeper, ctx, t.group, addresses, len(addresses))
	for _, r := range results {
		switch r.Code {
		case code.OK:
			t.reply.Done++
		case code.Skipped, code.UnknownMessage, code.DeadExporting:
			t.reply.Skipped++
		default:
			if err == nil || r.Effect == code.EffectMaybe {
				err = &code.Error{Code: r.Code, Effect: r.Effect}
			}
		}
	}
	return err
}

// pace spreads work over time: rate items a second, in ten steps a second. A nil pace does not.
type pace struct {
	rate int
	next time.Time
}

func newPace(rate int) *pace {
	if rate <= 0 {
		return nil
	}
	return &pace{rate: rate, next: time.Now()}
}

// batch is how many items one step may have.
func (p *pace) batch() int {
	if p == nil {
		return deadBatch
	}
	return max(p.rate/10, 1)
}

// wait waits for the time of a step of n items; false when the deadline of ctx is too near for it.
func (p *pace) wait(ctx context.Context, n int) bool {
	if p == nil {
		return true
	}
	now := time.Now()
	if now.After(p.next) {
		p.next = now
	}
	if end, ok := ctx.Deadline(); ok && p.next.After(now) && end.Sub(p.next) < EndMargin {
		return false
	}
	pause := time.NewTimer(p.next.Sub(now))
	defer pause.Stop()
	select {
	case <-pause.C:
	case <-ctx.Done():
		return false
	}
	p.next = p.next.Add(time.Duration(n) * time.Second / time.Duration(p.rate))
	return true
}
