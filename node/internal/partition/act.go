package partition

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/tierq/tierq/node/api"
	"github.com/tierq/tierq/queue"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/code"
	"github.com/tierq/tierq/queue/home"
)

var homeActs = map[tierqv1.Act]home.Act{
	tierqv1.Act_ACT_RETRY: home.ActRetry, tierqv1.Act_ACT_REMOVE: home.ActRemove, tierqv1.Act_ACT_BURY: home.ActBury,
}

// Act finds messages page by page and acts on them, at the group's home. An error behind the first page is left for the
// next call to meet, because an error would deny what was done.
func (g Group) Act(ctx context.Context, turns SearchTurns, r api.Act) (*tierqv1.ActOnMessagesResponse, error) {
	p := g.p
	if !r.DryRun && r.Act != tierqv1.Act_ACT_RETRY {
		if err := p.needLevel(ctx, queue.LevelLimits, "calls that remove or dead-letter messages"); err != nil {
			return nil, err
		}
	}
	var err error
	if r.Search.In, err = g.standings(*r.Search.In, p.homeView(g.info.ID).Serving); err != nil {
		return nil, err
	}
	if n := len(r.Addresses); n > 0 {
		r.Search.To = max(r.Search.To, r.Addresses[n-1])
	}
	r.Search.To = cmp.Or(r.Search.To, max(p.reader.Meta().Last, 1))
	r.Search.Limit, r.Search.MaxBytes = home.MaxSettle, maxAnswerBytes
	t := actTask{Group: g, r: r, turns: turns, out: &tierqv1.ActOnMessagesResponse{}}
	t.chooseOrder()
	passed := 0
	for end := time.Now().Add(api.SearchFor); ; {
		page, err := t.page(ctx)
		if err == nil {
			err = t.treat(ctx, &page)
		}
		switch {
		case err != nil && t.out.NextAddress == 0:
			return nil, p.withHome(g.info.Name, err)
		case err != nil:
			return t.out, nil
		}
		if t.advance(&page); page.Next == 0 {
			return t.out, nil
		}
		if passed += page.Passed; passed >= searchBytes || short(ctx) || time.Now().After(end) {
			return t.out, nil
		}
	}
}

// actTask is one call of Act.
type actTask struct {
	Group
	r     api.Act
	turns SearchTurns
	out   *tierqv1.ActOnMessagesResponse
	// window is the number of addresses in the next page of an act that goes backward, and 0 in any other act.
	window queue.Address
	series uint64 // as in home.ActRequest
}

// advance takes a treated page out of the addresses that are left.
func (t *actTask) advance(page *queue.Found) {
	s, named := &t.r.Search, t.r.Addresses
	if t.series != 0 {
		t.p.keeper.EndPage(t.info.Name, t.series, page.Next == 0 && (len(named) == 0 || named[len(named)-1] == s.To))
	}
	switch {
	case page.Next == 0:
		s.From, s.To, t.out.Progress = 0, 0, 1
	case t.window == 0:
		s.From, t.out.Progress = page.Next, api.Progress(page.Span, page.Next)
	default:
		whole := queue.AddressRange{First: page.Span.First, Last: t.p.reader.Meta().Last}
		s.From, s.To, t.out.Progress = max(s.From, 1), page.Next, 1-api.Progress(whole, page.Next+1)
	}
	t.out.NextAddress, t.out.ToAddress = uint64(s.From), uint64(s.To)
}

// page finds the next messages.
func (t *actTask) page(ctx context.Context) (page queue.Found, err error) {
	s, named := t.r.Search, t.r.Addresses
	if t.window != 0 {
		return t.lastPage(ctx)
	}
	if len(named) == 0 {
		return t.p.Search(ctx, t.turns, s)
	}
	page.Span = queue.AddressRange{First: named[0], Last: named[len(named)-1]}
	first, _ := slices.BinarySearch(named, s.From)
	size := 0
	for _, a := range named[first:] {
		if size >= maxAnswerBytes {
			page.Next = a
			break
		}
		s.From, s.To = a, a
		f, err := t.p.reader.Search(s) // It reads one message, and so needs no turn.
		if err != nil {
			return page, t.p.readFault(err)
		}
		for i := range f.Messages {
			size += f.Messages[i].Bytes()
		}
		page.Messages, page.Standings = append(page.Messages, f.Messages...), append(page.Standings, f.Standings...)
	}
	return page, nil
}

// treat acts on a page. After an error only the changes count, because the next call meets the other messages again.
func (t *actTask) treat(ctx context.Context, page *queue.Found) error {
	var living, dead []queue.Address
	var held []*tierqv1.HeldByConsumer
	for i, at := range page.Standings {
		switch a := page.Messages[i].Address; {
		case at.State == queue.StateDead && t.r.Act != tierqv1.Act_ACT_BURY:
			dead = append(dead, a)
		case at.State == queue.StateDead:
		case at.State == queue.StateInFlight && t.r.DryRun && !t.r.TakeHeld:
			held = append(held, &tierqv1.HeldByConsumer{Address: uint64(a), Consumer: at.Consumer})
		case t.r.Act != tierqv1.Act_ACT_RETRY || at.State&(queue.StateRetrying|queue.StateInFlight) != 0:
			living = append(living, a)
		}
	}
	changed, err := len(living)+len(dead), error(nil)
	if !t.r.DryRun {
		if changed, held, err = t.onLiving(ctx, living); err == nil {
			var letters int
			letters, err = t.onDead(ctx, dead)
			changed += letters
		}
	}
	if t.out.Changed += uint64(changed); err != nil {
		t.out.Matched += uint64(changed)
		return err
	}
	t.out.Matched, t.out.Held = t.out.Matched+uint64(len(page.Messages)), t.out.Held+uint64(len(held))
	room := api.MaxHeldNamed - len(t.out.HeldMessages)
	t.out.HeldMessages = append(t.out.HeldMessages, held[:min(len(held), room)]...)
	if t.r.Act == tierqv1.Act_ACT_RETRY {
		t.nameHolds(page)
	}
	return nil
}

// nameHolds adds the holds that a retry does not end. The query's key counts even without a match, because its messages
// may have been retried before.
func (t *actTask) nameHolds(page *queue.Found) {
	name := func(key []byte) {
		if h := t.p.holdOn(t.info.Name, key); h != nil {
			t.out.AddHolds(h)
		}
	}
	name(t.r.Key)
	for i := range page.Messages {
		name(page.Messages[i].Key)
	}
}

func (t *actTask) onLiving(ctx context.Context,
	addresses []queue.Address) (changed int, held []*tierqv1.HeldByConsumer, err error) {
	if len(addresses) == 0 {
		return 0, nil, nil
	}
	results, err := t.p.keeper.Act(ctx, t.info.Name, home.ActRequest{
		Act: homeActs[t.r.Act], Addresses: addresses, Reason: t.r.Reason,
		TakeHeld: t.r.TakeHeld, Consumer: t.r.Search.In.Consumer, Series: t.series,
	})
	for i, r := range results {
		switch {
		case r.Held:
			held = append(held, &tierqv1.HeldByConsumer{Address: uint64(addresses[i]), Consumer: r.Holder})
		case r.Code == code.OK:
			changed++
		case r.Code != code.Skipped && (err == nil || r.Effect == code.EffectMaybe):
			err = &code.Error{Code: r.Code, Effect: r.Effect}
		}
	}
	if e := code.Of(err); e != nil && (changed > 0 || e.Code == code.StaleOwner) {
		err = code.Maybe(code.QuorumLost, err, "the bulk action was cut short, and some messages may have changed: "+
			"repeat it")
	}
	return changed, held, err
}

func (t *actTask) onDead(ctx context.Context, addresses []queue.Address) (changed int, err error) {
	if len(addresses) == 0 {
		return 0, nil
	}
	letters := deadTask{p: t.p, group: t.info.Name, call: (*home.Keeper).PurgeDead}
	if t.r.Act == tierqv1.Act_ACT_RETRY {
		letters.call = (*home.Keeper).Redrive
	}
	err = letters.do(ctx, addresses)
	return letters.reply.Done, err
}
