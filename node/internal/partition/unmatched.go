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
)

// Recover is Act for ACT_RECOVER, on any replica: it gives the group the messages that its filter matches, and
// that are unmatched or were skipped by an earlier filter of the group.
func (g Group) Recover(ctx context.Context, turns SearchTurns, r api.Act) (*tierqv1.ActOnMessagesResponse, error) {
	p, s := g.p, r.Search
	if err := p.needLevel(ctx, queue.LevelKeep, "unmatched messages"); err != nil {
		return nil, err
	}
	if n := len(r.Addresses); n > 0 {
		s.From, s.To = max(s.From, r.Addresses[0]), r.Addresses[n-1]
	}
	s.To = cmp.Or(s.To, max(p.reader.Meta().Last, 1))
	s.Unmatched, s.OrSkippedBy, s.AndFilter, s.In = true, g.info.ID, g.info.Config.Filter, nil
	s.Limit, s.MaxBytes = queue.MaxHousekeeping, queue.MaxCommandMessageBytes
	out := &tierqv1.ActOnMessagesResponse{NextAddress: uint64(max(s.From, 1)), ToAddress: uint64(s.To)}
	for end := time.Now().Add(api.SearchFor); ; {
		s.From = queue.Address(out.NextAddress)
		err := g.recoverPage(ctx, turns, r, s, out)
		if err != nil && out.Matched == 0 { // A later error would deny what was done; the next call meets it.
			return nil, err
		}
		if err != nil || out.NextAddress == 0 || short(ctx) || time.Now().After(end) {
			return out, nil
		}
	}
}

// recoverPage takes one step and enters it in out. The sift comes first, because it may find more unmatched messages.
func (g Group) recoverPage(ctx context.Context, turns SearchTurns, r api.Act, s queue.Search,
	out *tierqv1.ActOnMessagesResponse) error {
	p := g.p
	if p.unsiftedUpTo(s.To) {
		_, err := p.carried(ctx, &queue.Retention{Stamp: p.raft.Stamp()})
		return notBegun(err)
	}
	page, err := p.searchOnce(ctx, turns, s)
	if err != nil {
		return err
	}
	var list []queue.Address
	copies := 0
	for i := range page.Messages {
		a := page.Messages[i].Address
		if _, named := slices.BinarySearch(r.Addresses, a); named || len(r.Addresses) == 0 {
			if list = append(list, a); !page.Messages[i].Unmatched {
				copies++
			}
		}
	}
	states := slices.Repeat([]queue.AckState{queue.AckDone}, len(list))
	if len(list) > 0 && !r.DryRun {
		if states, err = g.recoverListed(ctx, list, copies); err != nil {
			return err
		}
		if len(states) < len(list) {
			page.Next = list[len(states)]
		}
	}
	for _, state := range states {
		if out.Matched++; state == queue.AckDone {
			out.Changed++
		}
	}
	out.NextAddress, out.Progress = uint64(page.Next), api.Progress(page.Span, page.Next)
	return nil
}

// recoverListed recovers as many of some messages as one command can. copies of them take room beside their originals.
func (g Group) recoverListed(ctx context.Context, list []queue.Address, copies int) ([]queue.AckState, error) {
	p := g.p
	if copies > 0 {
		if err := p.quotas.AdmitFiring(ctx, p.shard, copies); err != nil {
			return nil, err
		}
	}
	change := &queue.UnmatchedChange{Group: g.info.ID, Recover: list}
	res, err := p.carried(ctx, &queue.Retention{Stamp: p.raft.Stamp(), Unmatched: change})
	switch full := slices.Index(res.Acks, queue.AckUnknown); {
	case err != nil || full < 0:
		return res.Acks, err
	case full > 0:
		return res.Acks[:full], nil
	}
	return nil, code.New(code.QueueFull, "the queue has no room for a copy of message %d, which another group still "+
		"has: let the groups consume or raise the queue's limits, and recover again", uint64(list[0]))
}

// EvictUnmatched removes the oldest unmatched messages until they take at most so many bytes, or ctx ends.
func (p *Partition) EvictUnmatched(ctx context.Context, keepBytes uint64) error {
	for last := p.reader.Meta().UnmatchedKept.Charge(); last > keepBytes; {
		change := &queue.UnmatchedChange{KeepBytes: keepBytes}
		_, err := p.proposed(ctx, &queue.Retention{Stamp: p.raft.Stamp(), Unmatched: change})
		left := p.reader.Meta().UnmatchedKept.Charge()
		if err != nil || left >= last { // New ones wait for the next call.
			return err
		}
		last = left
	}
	return nil
}
