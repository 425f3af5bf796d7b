package queue

import "strings"

// States is a set of the states that a message can have in a group. docs/reference/message-life.md defines them.
type States uint8

// A stored message is in exactly one state. StateFinished includes a message that the group never had.
const (
	StateReady States = 1 << iota
	StateInFlight
	StateRetrying
	StateDelayed
	StateBlocked
	StateDead
	StateFinished

	// StatesDue are the two states between which only other messages decide.
	StatesDue        = StateReady | StateBlocked
	StatesUnfinished = StatesDue | StateInFlight | StateRetrying | StateDelayed
	StatesAll        = StatesUnfinished | StateDead | StateFinished
)

// Standing is where a stored message stands in one group.
type Standing struct {
	State     States
	Attempts  uint32 // failures
	Reason    string // of the last failure
	NotBefore Stamp  // with StateRetrying
	Consumer  string // with StateInFlight
	// Losses and UnhandledSince are as in RetryState.
	Losses         uint8
	UnhandledSince Stamp
}

// InGroup narrows a Search by the standing of messages in a group.
type InGroup struct {
	ID           GroupID
	Now          Stamp
	States       States
	ReasonPrefix string
	Consumer     string // "": anybody, or nobody
	// Holders has the consumer of each leased message. With nil the recorded leases are in flight.
	Holders map[Address]string
	// Ready is asked only about messages that meet all other conditions. With nil every due message is ready.
	Ready Readiness
}

// Readiness says whether a due message is ready, and not blocked. failed says that the message has a retry state.
type Readiness func(a Address, failed bool) bool

// Readiness divides a group's due messages as Count does, and at the same cost.
func (s *QueueStateMachine) Readiness(id GroupID, now Stamp, home *HomeView) (_ Readiness, err error) {
	defer recoverFault(&err)
	v := s.view(id)
	defer v.close()
	c := counter{view: v, now: now, home: home}
	switch {
	case v.group == nil || home.Stalled:
		return func(Address, bool) bool { return false }, nil
	case v.meta.Options.Ordering == OrderKey:
		heads := map[Address]bool{}
		c.heads = heads
		c.countHeads(uint64(MaxAddress))
		return func(a Address, _ bool) bool { return heads[a] }, nil
	case v.group.c.Retrying >= home.LookAhead:
		c.countFailed()
	}
	full := c.out.Retrying >= home.LookAhead
	return func(_ Address, failed bool) bool { return failed || !full }, nil
}

// stander finds the standing of messages in rising order of address.
type stander struct {
	*InGroup
	*lister // nil if the group does not exist
}

// stander returns nil without in. Close the result.
func (k *housekeeper) stander(in *InGroup) *stander {
	if in == nil {
		return nil
	}
	s := &stander{InGroup: in}
	for _, g := range k.groups {
		if g.id == in.ID {
			s.lister = (&view{meta: k.meta, group: g, gone: k.gone, snap: k.snap}).lister()
		}
	}
	return s
}

func (s *stander) close() {
	if s != nil && s.lister != nil {
		s.lister.close()
	}
}

// judge returns the standing of a message, and whether the search wants it.
func (s *stander) judge(a Address, m *candidate) (Standing, bool) {
	at := s.standing(a, m)
	if !strings.HasPrefix(at.Reason, s.ReasonPrefix) || s.Consumer != "" && s.Consumer != at.Consumer {
		return at, false
	}
	if at.State == StateReady && s.States&StatesDue != 0 && s.Ready != nil && !s.Ready(a, s.retry.has(a)) {
		at.State = StateBlocked
	}
	return at, at.State&s.States != 0
}

// standing calls every due message ready.
func (s *stander) standing(a Address, m *candidate) Standing {
	switch {
	case s.lister == nil || !s.walk.has(a):
		return Standing{State: StateFinished}
	case s.dead.has(a):
		d, err := readDead(a, s.dead.value())
		check(err)
		return Standing{State: StateDead, Attempts: d.Attempts, Reason: d.Reason}
	}
	var retry RetryState
	if s.retry.has(a) {
		var err error
		retry, err = readRetryState(s.retry.value())
		check(err)
	} else if !s.group.matches(s.group.filterAt(a), m) {
		return Standing{State: StateFinished}
	}
	at := Standing{State: StateReady, Attempts: retry.Attempts, Reason: retry.Reason}
	at.Losses, at.UnhandledSince = retry.Losses, retry.UnhandledSince
	switch consumer, held := s.holder(a); {
	case held:
		at.State, at.Consumer = StateInFlight, consumer
	case m.head.visibleAt > s.Now:
		at.State = StateDelayed
	case retry.Waits(s.Now):
		at.State, at.NotBefore = StateRetrying, retry.NotBefore
	}
	return at
}

func (s *stander) holder(a Address) (consumer string, held bool) {
	if s.Holders != nil || !s.lease.has(a) {
		consumer, held = s.Holders[a]
		return consumer, held
	}
	lease, err := readLease(s.lease.value())
	check(err)
	return lease.Consumer, true
}
