package home

import (
	"cmp"
	"slices"

	"github.com/tierq/tierq/queue"
)

// source is a queue.Reader with the reads that spare a ledger work; *queue.QueueStateMachine is one. A page may hold
// more than was asked for, so the ledger looks at each message's priority and delay.
type source interface {
	queue.Reader
	Undelayed(id queue.GroupID, from queue.Address, limit int) ([]queue.Deliverable, queue.Address, error)
	Prioritized(id queue.GroupID, priority uint8, from queue.Address, limit int) (
		[]queue.Deliverable, queue.Address, error)
	DueOf(priority uint8, after queue.DelayedKey, upTo queue.Stamp, limit int) (queue.DuePage, error)
	Listed(id queue.GroupID, addresses []queue.Address) ([]queue.Deliverable, error)
}

var _ source = (*queue.QueueStateMachine)(nil)

func sourceOf(r queue.Reader) source {
	if s, ok := r.(source); ok {
		return s
	}
	return plainSource{r}
}

// plainSource makes a source of any queue.Reader.
type plainSource struct{ queue.Reader }

func (s plainSource) Undelayed(id queue.GroupID, from queue.Address, limit int) (
	[]queue.Deliverable, queue.Address, error) {
	return s.Deliverables(id, from, limit, true)
}

func (s plainSource) Prioritized(id queue.GroupID, _ uint8, from queue.Address, limit int) (
	[]queue.Deliverable, queue.Address, error) {
	return s.Deliverables(id, from, limit, true)
}

func (s plainSource) DueOf(_ uint8, after queue.DelayedKey, upTo queue.Stamp, limit int) (queue.DuePage, error) {
	keys, err := s.Due(after, upTo, limit)
	page := queue.DuePage{After: after, Passed: len(keys), Next: queue.MaxStamp}
	for _, k := range keys {
		page.Addresses, page.After = append(page.Addresses, k.Address), k
	}
	if err != nil {
		return page, err
	}
	next, more, err := s.NextDue(page.After)
	if more {
		page.Next = next
	}
	return page, err
}

func (s plainSource) Listed(id queue.GroupID, addresses []queue.Address) (list []queue.Deliverable, _ error) {
	for _, a := range slices.Compact(slices.Sorted(slices.Values(addresses))) {
		d, ok, err := deliverable(s, id, a)
		if err != nil {
			return nil, err
		}
		if ok {
			list = append(list, d)
		}
	}
	return list, nil
}

// findIn finds a message in a page that is in address order; nil if it is not there.
func findIn(page []queue.Deliverable, a queue.Address) *queue.Deliverable {
	i, ok := slices.BinarySearchFunc(page, a,
		func(d queue.Deliverable, a queue.Address) int { return cmp.Compare(d.Address, a) })
	if !ok {
		return nil
	}
	return &page[i]
}
