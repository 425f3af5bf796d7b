package partition

import (
	"cmp"
	"context"
	"math"
	"time"

	"github.com/tierq/tierq/node/api"
	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
)

// searchBytes bounds what one call passes in a partition.
const searchBytes = 256 << 20

// SearchTurns lets the searches of a host read one after the other, a millisecond each and for half of the time. All
// searches together so take half a core.
//
// Each turn takes a new snapshot, and evicts as many cached blocks as it has added (queue/store/scan.go).
type SearchTurns struct {
	// next has the time from which on the next turn may begin, unless a search has the turn.
	next chan time.Time
}

// NewSearchTurns makes the turns of one host.
func NewSearchTurns() SearchTurns {
	t := SearchTurns{make(chan time.Time, 1)}
	t.next <- time.Time{}
	return t
}

// take runs read in its turn, unless ctx ends first.
func (t SearchTurns) take(ctx context.Context, read func()) error {
	var from time.Time
	select {
	case from = <-t.next:
	case <-ctx.Done():
		return &code.Error{Code: code.DeadlineExceeded, Effect: code.EffectNone, Cause: ctx.Err()}
	}
	time.Sleep(time.Until(from))
	began := time.Now()
	// A turn that has waited for the disk, or was frozen, has taken no core meanwhile.
	defer func() { t.next <- time.Now().Add(min(time.Since(began), 20*time.Millisecond)) }()
	read()
	return nil
}

// Search reads, after a barrier, until it has a page or the call has read enough.
func (p *Partition) Search(ctx context.Context, turns SearchTurns, s queue.Search) (all queue.Found, _ error) {
	for end := time.Now().Add(api.SearchFor); ; s.From = all.Next {
		f, err := p.searchOnce(ctx, turns, s)
		if err != nil {
			return all, err
		}
		all.Messages, all.Standings = append(all.Messages, f.Messages...), append(all.Standings, f.Standings...)
		all.Seen, all.Matched, all.Passed = all.Seen+f.Seen, all.Matched+f.Matched, all.Passed+f.Passed
		all.Span, all.Next = f.Span, f.Next
		for i := range f.Messages {
			s.Limit, s.MaxBytes = s.Limit-1, s.MaxBytes-f.Messages[i].Bytes()-len(f.Messages[i].History)
		}
		full := !s.Count && (s.Limit <= 0 || s.MaxBytes <= 0)
		if full || f.Next == 0 || all.Passed >= searchBytes || short(ctx) || time.Now().After(end) {
			return all, nil
		}
	}
}

func (p *Partition) searchOnce(ctx context.Context, turns SearchTurns, s queue.Search) (f queue.Found, err error) {
	if late := turns.take(ctx, func() { f, err = p.reader.Search(s) }); late != nil {
		return f, late
	}
	return f, p.readFault(err)
}

// Search is Partition.Search with the standing of each message, at the group's home. A message that is published during
// the call is left out, because the home's view is older.
func (g Group) Search(ctx context.Context, turns SearchTurns, s queue.Search) (queue.Found, error) {
	p := g.p
	s.To = max(p.reader.Meta().Last, 1)
	view := p.homeView(g.info.ID)
	in, err := g.standings(*s.In, view.Serving)
	if err != nil {
		return queue.Found{}, err
	}
	var ready queue.Readiness
	var unread error
	in.Ready = func(a queue.Address, failed bool) bool {
		if ready == nil && unread == nil {
			ready, unread = p.reader.Readiness(in.ID, in.Now, &view)
		}
		return ready != nil && ready(a, failed)
	}
	s.In = in
	found, err := p.Search(ctx, turns, s)
	return found, cmp.Or(err, p.readFault(unread), p.readFault(g.expiriesInGroup(&found)))
}

// expiriesInGroup corrects the expiry of the messages whose life a redrive has begun again.
func (g Group) expiriesInGroup(found *queue.Found) error {
	var addresses []queue.Address
	for i := range found.Messages {
		if m := &found.Messages[i]; m.ExpiresAt != 0 && found.Standings[i].State&queue.StatesUnfinished != 0 {
			addresses = append(addresses, m.Address)
		}
	}
	if len(addresses) == 0 {
		return nil
	}
	list, err := g.p.reader.Listed(g.info.ID, addresses)
	for i := 0; i < len(found.Messages) && len(list) > 0; i++ {
		if m := &found.Messages[i]; m.Address == list[0].Address {
			m.ExpiresAt, list = list[0].ExpiresAt, list[1:]
		}
	}
	return err
}

// standings adds to the conditions of a search what the group's home knows now.
func (g Group) standings(in queue.InGroup, serving bool) (*queue.InGroup, error) {
	p := g.p
	in.ID, in.Now = g.info.ID, cmp.Or(p.raft.Stamp(), p.reader.Meta().Clock)
	if !serving {
		return &in, nil
	}
	held, err := p.keeper.Held(g.info.Name, math.MaxInt)
	in.Holders = make(map[queue.Address]string, len(held))
	for _, h := range held {
		in.Holders[h.Address] = h.Consumer
	}
	return &in, p.withHome(g.info.Name, err)
}
