package queue

import "slices"

const (
	// maxBitSteps bounds the finished and delayed messages that one call of Prioritized passes.
	maxBitSteps = 1024
	// maxDueSteps bounds the entries of other priorities that one call of DueOf passes.
	maxDueSteps = 4096
)

// Prioritized is Undelayed for the messages of one priority above 0. It reads no message of another priority.
func (s *QueueStateMachine) Prioritized(id GroupID, priority uint8, from Address, limit int) (
	list []Deliverable, next Address, err error) {
	defer recoverFault(&err)
	v := s.shortView(id)
	defer v.close()
	if v.group == nil {
		return nil, 0, nil
	}
	l, bits := v.lister(), newBitCursor(v.snap, priority)
	defer l.close()
	defer bits.close()
	from = max(from, v.group.start+1, v.group.wm.Floor()+1)
	for steps, size := 0, 0; ; steps++ {
		a, ok := bits.next(from)
		if !ok {
			return list, 0, nil
		}
		if len(list) >= limit || steps >= maxBitSteps+limit || size+l.refusedBytes >= maxReadBytes {
			return list, a, nil
		}
		if from, ok = l.walk.next(a); !ok {
			return list, 0, nil
		}
		if from == a {
			d, ok := l.deliverable(a, true)
			if size, from = size+d.Size, a+1; ok && !d.Delayed() {
				list = append(list, d)
			}
		}
	}
}

// DuePage is what one call of DueOf has found.
type DuePage struct {
	Addresses []Address
	// After is the last entry that was passed, of any priority, and Passed counts those entries.
	After  DelayedKey
	Passed int
	// Next is the visible-at of the entry behind After; MaxStamp if there is none.
	Next Stamp
}

// DueOf is Due for the messages of one priority. It passes a bounded number of other entries, so the page may be empty
// although more is due.
func (s *QueueStateMachine) DueOf(priority uint8, after DelayedKey, upTo Stamp, limit int) (DuePage, error) {
	page := DuePage{After: after, Next: MaxStamp}
	err := s.eachDelayed(after, func(k DelayedKey, of uint8) bool {
		if k.VisibleAt > upTo || len(page.Addresses) >= limit || page.Passed >= maxDueSteps+limit {
			page.Next = k.VisibleAt
			return false
		}
		if page.After, page.Passed = k, page.Passed+1; of == priority {
			page.Addresses = append(page.Addresses, k.Address)
		}
		return true
	})
	return page, err
}

// Listed is Deliverables for chosen addresses. The result is in address order, and always has the keys.
func (s *QueueStateMachine) Listed(id GroupID, addresses []Address) (list []Deliverable, err error) {
	defer recoverFault(&err)
	v := s.shortView(id)
	defer v.close()
	if v.group == nil {
		return nil, nil
	}
	if !slices.IsSorted(addresses) {
		addresses = slices.Sorted(slices.Values(addresses))
	}
	l := v.lister()
	defer l.close()
	l.keys, list = true, make([]Deliverable, 0, len(addresses))
	for _, c := range l.cursors() {
		c.reach = lanes // A search without a limit would walk over all deleted keys up to the next one.
	}
	for i, a := range addresses {
		if (i == 0 || a != addresses[i-1]) && l.walk.has(a) {
			if d, ok := l.deliverable(a, true); ok {
				list = append(list, d)
			}
		}
	}
	return list, nil
}

// countPriorities counts the unfinished messages of each priority above 0.
func (c *counter) countPriorities() {
	for priority, last := range &c.meta.LastOfPriority {
		if last > c.group.wm.Floor() {
			c.out.ByPriority[priority] = c.countPriority(uint8(priority))
		}
	}
}

func (c *counter) countPriority(priority uint8) (n uint64) {
	l, bits := c.lister(), newBitCursor(c.snap, priority)
	defer l.close()
	defer bits.close()
	for a, ok := bits.next(c.group.wm.Floor() + 1); ok; a, ok = bits.next(a + 1) {
		if c.out.Steps++; l.walk.has(a) && !l.dead.has(a) {
			n++
		}
	}
	return n
}
