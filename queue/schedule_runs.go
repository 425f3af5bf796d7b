package queue

import (
	"bytes"
	"encoding/binary"
	"slices"
)

// A run of a schedule is a message that has the schedule's name as its key and in runHeader. From LevelKeep on,
// SkipIfPending waits for a run however it came: by a firing, a publish, a redrive, a return or a recovery, or before
// the schedule had the option.

// These are part of the format.
const (
	runHeader = "tierq-schedule"
	// maxOtherRuns bounds Schedule.OtherRuns. The oldest give way, because they are delivered first.
	maxOtherRuns = 64
	// findRuns reads at most so much of the messages in place, and again of the parked ones.
	maxRunSearchMessages = 10_000
	maxRunSearchBytes    = 16 << 20
)

func (s *Schedule) runs() []Address { return append(slices.Clip(s.OtherRuns), s.LastAddress) }

func (c *candidate) isRun() bool {
	return slices.ContainsFunc(c.headers, func(h [2][]byte) bool {
		return string(h[0]) == runHeader && bytes.Equal(h[1], c.head.key)
	})
}

func (t *tx) tracksRuns() bool { return t.meta.Schedules > 0 && t.meta.FormatLevel >= LevelKeep }

// noteStored follows each new message.
func (e *enqueuer) noteStored(a Address, m *Message) {
	namesKey := func(h Header) bool { return h.Name == runHeader && bytes.Equal(h.Value, m.Key) }
	if e.tracksRuns() && slices.ContainsFunc(m.Headers, namesKey) {
		e.addRun(e.currentSchedule(string(m.Key)), a)
	}
}

// noteRedriven follows a dead letter that is delivered again under its old address.
func (t *tx) noteRedriven(a Address) {
	if !t.tracksRuns() {
		return
	}
	if c, stored := t.candidateAt(a); stored && c.isRun() {
		s, _ := t.schedule(string(c.head.key))
		t.addRun(&s, a)
	}
}

// addRun makes a schedule, which may be nil, wait for a message.
func (t *tx) addRun(s *Schedule, a Address) {
	if s == nil || !s.SkipIfPending || slices.Contains(s.OtherRuns, a) {
		return
	}
	if len(s.OtherRuns) >= maxOtherRuns {
		gone := max(slices.IndexFunc(s.OtherRuns, func(run Address) bool { return !t.pending(run) }), 0)
		s.OtherRuns = slices.Delete(s.OtherRuns, gone, gone+1)
	}
	s.OtherRuns = append(s.OtherRuns, a)
	slices.Sort(s.OtherRuns)
	t.putSchedule(s)
}

// findRuns returns a schedule's pending runs among the newest messages.
//
// An index of runs would need no bounds on this search, but would slow every removal.
func (t *tx) findRuns(name string) []Address {
	runs := append(t.findRunsIn(kindMessage, t.meta.Line, name), t.findRunsIn(kindParked, 0, name)...)
	slices.Sort(runs)
	return runs[max(len(runs)-maxOtherRuns, 0):]
}

func (t *tx) findRunsIn(kind byte, above Address, name string) (runs []Address) {
	it := openIter(t.r, appendKey1(nil, kind, uint64(above+1)), []byte{kind + 1})
	defer it.Close()
	var c candidate
	n, size := 0, 0
	for ok := it.Last(); ok && n < maxRunSearchMessages && size < maxRunSearchBytes; ok = it.Prev() {
		value, err := it.Value()
		check(err)
		a := Address(binary.BigEndian.Uint64(it.Key()[1:]))
		check(verifyChecksum(a, value))
		n, size = n+1, size+len(value)
		if c.read(value); string(c.head.key) == name && c.isRun() && len(runs) < maxOtherRuns && t.pending(a) {
			runs = append(runs, a)
		}
	}
	check(it.Err())
	return runs
}

func (t *tx) candidateAt(a Address) (c candidate, stored bool) {
	value, _, stored := t.stored(a)
	if stored {
		check(verifyChecksum(a, value))
		c.read(value)
	}
	return c, stored
}

func (t *tx) hasPendingRun(s *Schedule) bool { return slices.ContainsFunc(s.runs(), t.pending) }

// pending says whether a message is stored, and some group that wants it has neither finished nor buried it. In a work
// queue without groups a message waits for the first group.
func (t *tx) pending(a Address) bool {
	if a > t.s.meta.Last {
		return true // of this command
	}
	c, stored := t.candidateAt(a)
	if !stored || len(t.liveGroups()) == 0 {
		return stored && t.meta.Options.Mode == ModeWork
	}
	return slices.ContainsFunc(t.allGroups(), func(g *group) bool {
		if a <= g.start || t.isFinished(g, a) || t.isDead(g.id, a) {
			return false
		}
		return g.matches(g.filterAt(a), &c) || // No filter keeps out a message that has a retry state.
			t.meta.FormatLevel >= LevelKeep && t.has(appendGroupAddressKey(t.key[:0], kindRetry, g.id, a))
	})
}

// PendingRun is a run for which SkipIfPending waits.
type PendingRun struct {
	Address Address // 0: there is none
	// Groups have not finished the run. The list is empty in a work queue without groups.
	Groups []GroupID
}

// PendingRun returns a run of a schedule that is pending now.
func (s *QueueStateMachine) PendingRun(of *Schedule) (_ PendingRun, err error) {
	defer recoverFault(&err)
	k := s.everything()
	defer k.close()
	for _, a := range of.runs() {
		for first, at := range storedFrom(k.snap, &k.meta, a) {
			if first != a {
				break
			}
			groups := k.unfinishedIn(a, at.value())
			if len(groups) > 0 || len(k.groups) == 0 && k.meta.Options.Mode == ModeWork {
				return PendingRun{a, groups}, nil
			}
		}
	}
	return PendingRun{}, nil
}

// unfinishedIn returns the groups that have yet to finish a stored message.
func (k *housekeeper) unfinishedIn(a Address, value []byte) (groups []GroupID) {
	var c candidate
	c.read(value)
	unfinished := func(id GroupID) bool {
		s := k.stander(&InGroup{ID: id})
		defer s.close()
		return s.standing(a, &c).State&StatesUnfinished != 0
	}
	for _, g := range k.groups {
		if unfinished(g.id) {
			groups = append(groups, g.id)
		}
	}
	return groups
}
