package partition

import (
	"cmp"
	"slices"
	"sync"
	"sync/atomic"

	"google.golang.org/protobuf/proto"

	"github.com/tierq/tierq/internal/timetable"
	"github.com/tierq/tierq/internal/waitlock"
	"github.com/tierq/tierq/node/internal/apierror"
	"github.com/tierq/tierq/queue"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/code"
)

// refireMs is how soon a refused time is tried again.
const refireMs = 1000

// timer is what a leader remembers of a schedule that is not paused.
type timer struct {
	name        string
	id, version uint64
	table       *timetable.Timetable // nil: this host cannot read the expression or the zone
	after       uint64               // as in queue.Schedule
	due         queue.Stamp          // when to look again; 0: never
	refusal     *tierqv1.ScheduleRefusal
}

// refuse notes why a time was not stored. A refusal is replaced, never changed.
func (t *timer) refuse(err error, now queue.Stamp) {
	e := apierror.Of(err)
	t.refusal = &tierqv1.ScheduleRefusal{
		Code: uint32(e.Code), Name: e.Code.String(), Text: apierror.Sentence(e), UnixMs: uint64(now),
		SinceUnixMs: cmp.Or(t.refusal.GetSinceUnixMs(), uint64(now)),
	}
}

func (t *timer) refused() bool { return t.refusal.GetSinceUnixMs() != 0 }

// goOn notes that nothing is due up to a time.
func (t *timer) goOn(after uint64) {
	if t.due = queue.Stamp(t.table.Next(int64(after))) * 1000; t.refused() {
		t.refusal = proto.CloneOf(t.refusal)
		t.refusal.SinceUnixMs = 0
	}
}

// timers are a leader's hints of when its schedules are due. The stored records decide what fires, so a hint that is
// too early does no harm. The zero value has no timers, and is stale. Safe for concurrent use.
type timers struct {
	current atomic.Bool    // no schedule has changed since the last load
	firing  waitlock.Mutex // held from due to put, so that no round undoes a later one

	mu        sync.Mutex
	byName    map[string]timer
	next      queue.Stamp // the earliest due; 0: never
	notBefore queue.Stamp // after a round in which everything was refused
}

// load takes up all schedules of the partition.
func (ts *timers) load(list []queue.Schedule, now queue.Stamp) {
	ts.mu.Lock()
	defer ts.mu.Unlock()
	was := ts.byName
	ts.byName, ts.notBefore = nil, 0
	for i := range list {
		s, t := &list[i], was[list[i].Name]
		if s.Paused {
			continue
		}
		if t.version != s.Version {
			t = newTimer(s, t, now)
		}
		if ts.byName == nil {
			ts.byName = map[string]timer{}
		}
		ts.byName[s.Name] = t
	}
	ts.findNextLocked()
}

func newTimer(s *queue.Schedule, was timer, now queue.Stamp) timer {
	t := timer{name: s.Name, id: s.ID, version: s.Version, after: s.After}
	if was.id == s.ID {
		t.refusal = was.refusal
	}
	var err error
	if t.table, err = timetableOf(s); err != nil {
		t.refuse(code.New(code.InvalidArgument, "the leader's host cannot read the schedule: %v", err), now)
	} else {
		t.goOn(s.After)
	}
	return t
}

// forget drops everything, because another host leads.
func (ts *timers) forget() {
	ts.current.Store(false)
	ts.load(nil, 0)
}

func (ts *timers) findNextLocked() {
	ts.next = 0
	for _, t := range ts.byName {
		ts.next = earlier(ts.next, t.due)
	}
	if ts.next != 0 {
		ts.next = max(ts.next, ts.notBefore)
	}
}

// hurry ends the pause of the timers that were refused.
func (ts *timers) hurry() {
	ts.mu.Lock()
	defer ts.mu.Unlock()
	ts.notBefore = 0
	for name, t := range ts.byName {
		if t.refused() && t.due != 0 {
			t.due = 1
			ts.byName[name] = t
		}
	}
	ts.findNextLocked()
}

// nextDue is when the next timer is due; 0 for never.
func (ts *timers) nextDue() queue.Stamp {
	ts.mu.Lock()
	defer ts.mu.Unlock()
	return ts.next
}

// due returns copies of at most so many timers that are due, the earliest first.
func (ts *timers) due(now queue.Stamp, most int) (list []timer) {
	ts.mu.Lock()
	defer ts.mu.Unlock()
	if ts.next == 0 || ts.next > now {
		return nil
	}
	for _, t := range ts.byName {
		if t.due != 0 && t.due <= now {
			list = append(list, t)
		}
	}
	slices.SortFunc(list, func(a, b timer) int {
		return cmp.Or(cmp.Compare(a.due, b.due), cmp.Compare(a.name, b.name))
	})
	return list[:min(len(list), most)]
}

// put takes back the timers of one round. If all were refused, the others wait too: a full queue must not cost a
// thousand proposals a second.
func (ts *timers) put(round []timer, now queue.Stamp) {
	ts.mu.Lock()
	defer ts.mu.Unlock()
	ts.notBefore = now + refireMs
	for _, t := range round {
		if ts.byName[t.name].version == t.version {
			ts.byName[t.name] = t
		}
		if !t.refused() || len(round) < firingsAtOnce {
			ts.notBefore = 0
		}
	}
	ts.findNextLocked()
}

func (ts *timers) refusalOf(s *queue.Schedule) *tierqv1.ScheduleRefusal {
	ts.mu.Lock()
	defer ts.mu.Unlock()
	if t := ts.byName[s.Name]; t.id == s.ID {
		return t.refusal
	}
	return nil
}

// stuck returns the schedule that has stood still for longest, and since when; since is 0 if none does. A schedule that
// is ahead has stood still for longer than anybody knows.
func (ts *timers) stuck(now queue.Stamp) (worst timer, since queue.Stamp) {
	ts.mu.Lock()
	defer ts.mu.Unlock()
	for _, t := range ts.byName {
		at := queue.Stamp(t.refusal.GetSinceUnixMs())
		if isAhead(t.after, now) {
			at = 1
		}
		if at != 0 && (since == 0 || at < since || at == since && t.name < worst.name) {
			worst, since = t, at
		}
	}
	return worst, since
}
