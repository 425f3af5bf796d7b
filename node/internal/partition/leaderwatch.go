package partition

import "time"

// unsteadyFor is the time within which a second loss of the leader counts, and for how long it does.
const unsteadyFor = 5 * time.Second

// leaderWatch notices a follower that keeps losing a leader which stays in office. The link between the two may look
// healthy: if it loses packets, TCP holds up one connection for seconds and not the next. The zero value is ready to
// use. Not safe for concurrent use.
type leaderWatch struct {
	term   uint64
	lost   bool
	lostAt time.Time // the beginning of the last loss in term
	until  time.Time // the end of the time for which a repeated loss counts
}

// unsteady takes whether the follower is now without the leader of a term. It says whether that has lasted longer than
// an election, or has just happened for the second time.
func (w *leaderWatch) unsteady(now time.Time, term uint64, lost bool) bool {
	if term != w.term {
		*w = leaderWatch{term: term}
	}
	if lost && !w.lost {
		if now.Sub(w.lostAt) < unsteadyFor {
			w.until = now.Add(unsteadyFor)
		}
		w.lostAt = now
	}
	w.lost = lost
	return lost && now.Sub(w.lostAt) >= leaderlessFor || now.Before(w.until)
}
