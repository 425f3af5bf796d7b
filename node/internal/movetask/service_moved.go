package movetask

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/node/api"
	"github.com/tierq/tierq/node/internal/route"
	"github.com/tierq/tierq/queue"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/code"
)

const (
	// readFor is the time after which a call about moved letters begins no further read.
	readFor = time.Second
	// listedReasons bounds the reasons of an answer, and talliedReasons those that a call tells apart.
	listedReasons, talliedReasons = 100, 10_000
	defaultPage                   = 100
)

// walk reads moved letters from a place on, until the time is over or room, the most letters of the next page, is 0.
// It returns where to go on.
func (sel selection) walk(ctx context.Context, at place, bodies bool, room func() int,
	visit func([]letter) error) (next place, _ error) {
	n := uint32(len(sel.dead.Shards))
	if n > 0 && at.partition >= n {
		return at, code.New(code.UnknownPartition, "from_partition: %d, the dead-letter queue has %d, numbered from 0",
			at.partition, n)
	}
	for end := time.Now().Add(readFor); at.partition < n; {
		if room() == 0 || time.Now().After(end) {
			return place{at.partition, max(at.address, 1)}, nil
		}
		letters, address, err := sel.page(ctx, at, room(), bodies)
		if err == nil {
			err = visit(letters)
		}
		if err != nil {
			return at, err
		}
		if at.address = address; address == 0 {
			at.partition++
		}
	}
	return place{}, nil
}

func (s service) ListMovedLetters(ctx context.Context, req *connect.Request[tierqv1.ListMovedLettersRequest],
) (*connect.Response[tierqv1.ListMovedLettersResponse], error) {
	m := req.Msg
	if m.GetLimit() > maxPage {
		return nil, code.New(code.InvalidArgument, "limit: %d, at most %d are allowed", m.GetLimit(), maxPage)
	}
	sel, err := s.selectLetters(ctx, m.GetQueue(), m.GetGroup(), api.RoleConsume, m.GetLetters())
	if err != nil {
		return nil, err
	}
	out, reasons := &tierqv1.ListMovedLettersResponse{DeadLetterQueue: sel.DeadLetterQueue}, tally{}
	out.Former = m.GetLetters().GetFormerQueue()+m.GetLetters().GetFormerGroup() != ""
	room := func() int {
		switch {
		case m.GetCount():
			return maxPage
		case proto.Size(out) > queue.MaxCommandMessageBytes:
			return 0
		}
		return int(cmp.Or(m.GetLimit(), defaultPage)) - len(out.DeadLetters)
	}
	next, err := sel.walk(ctx, place{m.GetFromPartition(), m.GetFromAddress()}, !m.GetCount(), room,
		func(letters []letter) error {
			for _, l := range letters {
				if m.GetCount() {
					out.Matched++
					reasons.add(l.asDead())
				} else {
					out.DeadLetters = append(out.DeadLetters, l.asDead())
				}
			}
			return nil
		})
	out.Reasons, out.NextPartition, out.NextAddress = reasons.frequent(), next.partition, next.address
	return route.Answer(out, err)
}

func (s service) PurgeMovedLetters(ctx context.Context, req *connect.Request[tierqv1.PurgeMovedLettersRequest],
) (*connect.Response[tierqv1.PurgeMovedLettersResponse], error) {
	m := req.Msg
	sel, err := s.selectLetters(ctx, m.GetQueue(), m.GetGroup(), api.RoleAdmin, m.GetLetters())
	if err != nil {
		return nil, err
	}
	if !s.Member.View().Reached(catalog.LevelRedrives) {
		return nil, code.New(code.LimitReached, "a host has not reported a version that removes moved dead letters: "+
			"start that host or finish the upgrade, and repeat the call")
	}
	out, limit := &tierqv1.PurgeMovedLettersResponse{}, min(cmp.Or(m.GetLimit(), maxPage), maxPage)
	next, err := sel.walk(ctx, place{m.GetFromPartition(), m.GetFromAddress()}, false,
		func() int { return int(limit - out.Purged) },
		func(letters []letter) error {
			n, err := remove(ctx, s.Carry, sel.dead, letters, nil)
			out.Purged += n
			return err
		})
	if out.NextPartition, out.NextAddress = next.partition, next.address; err != nil && out.Purged > 0 {
		// An error would deny what was done. The next call meets it.
		out.NextAddress, err = max(next.address, 1), nil
	}
	return route.Answer(out, err)
}

// tally counts letters by reason.
type tally map[string]*tierqv1.DeadReason

func (t tally) add(d *tierqv1.DeadLetter) {
	r := t[d.GetReason()]
	if r == nil {
		if len(t) == talliedReasons || len(d.GetReason()) > queue.MaxReasonBytes {
			return
		}
		r = &tierqv1.DeadReason{Reason: d.GetReason(), FirstUnixMs: d.GetDeadUnixMs()}
		t[r.Reason] = r
	}
	r.Count, r.MaxAttempts = r.Count+1, max(r.MaxAttempts, d.GetAttempts())
	r.FirstUnixMs, r.LastUnixMs = min(r.FirstUnixMs, d.GetDeadUnixMs()), max(r.LastUnixMs, d.GetDeadUnixMs())
}

func (t tally) frequent() []*tierqv1.DeadReason {
	all := slices.SortedFunc(maps.Values(t), func(a, b *tierqv1.DeadReason) int {
		return cmp.Or(cmp.Compare(b.Count, a.Count), cmp.Compare(a.Reason, b.Reason))
	})
	return all[:min(len(all), listedReasons)]
}
