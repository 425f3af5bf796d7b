package queue

import (
	"cmp"
	"slices"
)

// Job is all that a shard knows of one address.
type Job struct {
	// Message is nil if the message is no longer stored.
	Message *StoredMessage
	// Groups has the groups that were given the message, in order of name. Their states go by the recorded leases, and
	// call every due message ready.
	Groups []JobInGroup
	// History has the attempts in other queues, and then those of all groups in order of time.
	History History
	// Moves leaves out the groups that have the message again, as after a reset. Each target ends with @ and a
	// time, which tells its message from a later one in a new queue of the same name.
	Moves []Move
	// MovesForgotten says that Moves may lack some, because the shard has forgotten moves of this or a later address.
	MovesForgotten bool
}

// JobInGroup is the standing of a message in one group.
type JobInGroup struct {
	Name string
	Standing
}

// Job reads one address, which must have been assigned, at one applied index.
func (s *QueueStateMachine) Job(a Address, now Stamp) (job Job, err error) {
	defer recoverFault(&err)
	k := s.everything()
	defer k.close()
	message := k.readForJob(a, &job)
	job.Moves, job.MovesForgotten = movesOf(k.snap, a), a <= k.meta.moves.forgottenTo
	var own History
	for _, g := range k.groups {
		at, given := k.standingForJob(g, a, message, now)
		ofGroup := func(m Move) bool { return m.Group == g.name }
		if at.State != StateFinished {
			job.Moves = slices.DeleteFunc(job.Moves, ofGroup)
			own.Add(mustDecodeHistory(storedHistory(k.snap, &k.meta.history, a, g.id)))
		}
		if given || slices.ContainsFunc(job.Moves, ofGroup) {
			job.Groups = append(job.Groups, JobInGroup{g.name, at})
		}
	}
	slices.SortFunc(job.Groups, func(x, y JobInGroup) int { return cmp.Compare(x.Name, y.Name) })
	slices.SortStableFunc(own.Attempts, func(x, y Attempt) int { return cmp.Compare(x.Started, y.Started) })
	job.History = mustDecodeHistory(storedHistory(k.snap, &k.meta.history, a, broughtAlong))
	job.History.Add(own)
	return job, nil
}

// readForJob sets a job's message, and returns it as filters see it; nil if it is not stored.
func (k *housekeeper) readForJob(a Address, job *Job) *candidate {
	for _, kind := range [...]byte{kindMessage, kindParked} {
		value, ok, err := k.snap.Get(appendKey1(nil, kind, uint64(a)))
		if check(err); !ok {
			continue
		}
		m, err := readMessage(a, kind == kindParked, value)
		check(err)
		k.meta.lengthen(&m)
		unmatched := unmatchedCursor(k.snap, &k.meta)
		defer unmatched.close()
		m.Unmatched, job.Message = unmatched.has(a), &m
		message := new(candidate)
		message.read(value)
		return message
	}
	return nil
}

// standingForJob also says whether the group was given the message. That is a guess once the message is gone.
func (k *housekeeper) standingForJob(g *group, a Address, m *candidate, now Stamp) (_ Standing, given bool) {
	if m == nil || !g.owns(a, k.meta.Last) {
		return Standing{State: StateFinished}, g.owns(a, k.meta.Last)
	}
	s := k.stander(&InGroup{ID: g.id, Now: now})
	defer s.close()
	at := s.standing(a, m)
	return at, at.State != StateFinished || g.matches(g.filterAt(a), m)
}
