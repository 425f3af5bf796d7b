package catalog

import (
	"cmp"
	"slices"

	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
)

// LevelRedrives is the level from which the catalog keeps redrives.
const LevelRedrives = LevelForget

// Bounds of redrives, beside MaxActiveTasks for each tenant. Part of the catalog's behaviour at LevelRedrives.
const (
	// KeptRedrives is how many ended redrives a queue remembers when the next one starts.
	KeptRedrives = 32
	// MaxRedriveAddresses bounds the letters that a redrive names.
	MaxRedriveAddresses = 1000
	// MaxRedriveText bounds a reason prefix, and the text of a problem.
	MaxRedriveText = 255
)

// RedriveProgress is the part of a redrive that changes.
type RedriveProgress struct {
	QueueID, ID uint64
	State       TaskState
	// Matched is how many letters the selection had at first, once they are Counted.
	Counted                    bool
	Matched, Redriven, Skipped uint64
	// Part and From are where the redrive goes on. The parts are the queue's partitions, and then those of the
	// dead-letter queue.
	Part uint32
	From uint64
	// Code and Problem say why the redrive waits or has failed; zero if it does neither.
	Code    code.Code
	Problem string
}

// RedriveSpec is what a caller has asked for, but for the addresses.
type RedriveSpec struct {
	Group             string
	DeadLetterQueue   string // "": none
	DeadLetterQueueID uint64
	OnePartition      uint32 // the partition + 1; 0: all
	ReasonPrefix      string
	OlderMs, Limit    uint64 // 0: any
	Rate              uint32 // letters a second; 0: no limit
	// Former is zero unless the redrive is for the letters of another queue or group. It needs LevelMessageMoves.
	Former FormerOwner
}

// FormerOwner names the queue and group in which the letters of a dead-letter queue have died. Neither need exist.
type FormerOwner struct{ Queue, Group string }

// Redrive is a move task that gives a group its dead letters again: those in the group, and those in a dead-letter
// queue. A queue may have several at once.
type Redrive struct {
	RedriveProgress
	RedriveSpec
	StartedMs uint64
	// Addresses ascend. Ends and MovedEnds are the last addresses of the queue and of the dead-letter queue at the
	// start, by partition. A redrive that has ended has none of the three.
	Addresses, Ends, MovedEnds []uint64
}

// StartRedrive records a redrive as running. The same id again is OK. The command needs LevelRedrives, and is refused
// with LimitReached beyond MaxActiveTasks.
type StartRedrive struct{ Redrive Redrive }

// ReportRedrives records progress, which never goes back. A report of TaskCancelling only asks a redrive to end, and a
// final state ends it; a cancelling redrive always ends as cancelled. Reports of ended redrives change nothing.
type ReportRedrives struct{ Reports []RedriveProgress }

func (s *State) startRedrive(c *StartRedrive) (bool, *refusal) {
	r := c.Redrive
	q, exists := s.d.queueByID(r.QueueID)
	have := s.d.redrives.at(r.QueueID)
	switch {
	case !s.d.reached(LevelRedrives):
		return false, refuse(code.InvalidArgument, "redrives need a catalog of level %d", LevelRedrives)
	case r.Former != FormerOwner{} && !s.d.reached(LevelMessageMoves):
		return false, refuse(code.InvalidArgument, "a former queue or group needs a catalog of level %d",
			LevelMessageMoves)
	case !exists:
		return false, refuse(code.UnknownQueue, "queue %d does not exist", r.QueueID)
	case indexOfRedrive(have, r.ID) >= 0:
		return false, nil
	}
	if refused := cmp.Or(r.checkNew(), s.d.redriveRoom(q.Tenant)); refused != nil {
		return false, refused
	}
	r.Addresses, r.Ends, r.MovedEnds = slices.Clone(r.Addresses), slices.Clone(r.Ends), slices.Clone(r.MovedEnds)
	all, ended := []Redrive{r}, 0
	for _, old := range have {
		if !old.State.Active() {
			ended++
		}
		if old.State.Active() || ended <= KeptRedrives {
			all = append(all, old)
		}
	}
	s.d.redrives.Set(r.QueueID, all)
	return true, nil
}

func indexOfRedrive(all []Redrive, id uint64) int {
	return slices.IndexFunc(all, func(r Redrive) bool { return r.ID == id })
}

func (r Redrive) checkNew() *refusal {
	switch {
	case r.ID == 0 || r.RedriveProgress != RedriveProgress{QueueID: r.QueueID, ID: r.ID, State: TaskRunning}:
		return refuse(code.InvalidArgument, "a new redrive needs an id, runs, and has no progress")
	case max(len(r.Group), len(r.DeadLetterQueue), len(r.Former.Queue), len(r.Former.Group)) > queue.MaxNameBytes ||
		len(r.ReasonPrefix) > MaxRedriveText || len(r.Addresses) > MaxRedriveAddresses ||
		max(len(r.Ends), len(r.MovedEnds)) > MaxPartitions:
		return refuse(code.InvalidArgument, "a name, the reason or a list of a redrive is too long")
	}
	return nil
}

func (d *data) redriveRoom(tenant string) *refusal {
	active := 0
	for _, r := range d.activeRedrives() {
		if q, _ := d.queueByID(r.QueueID); q.Tenant == tenant {
			active++
		}
	}
	if active >= MaxActiveTasks {
		return refuse(code.LimitReached, "tenant %s has %d running redrives: wait, or cancel one", tenant, active)
	}
	return nil
}

func (s *State) reportRedrives(c *ReportRedrives) (changed bool, _ *refusal) {
	for _, report := range c.Reports {
		all := s.d.redrives.at(report.QueueID)
		i := indexOfRedrive(all, report.ID)
		if i < 0 || !all[i].State.Active() {
			continue
		}
		if next := all[i].after(report); next.RedriveProgress != all[i].RedriveProgress {
			all = slices.Clone(all)
			all[i], changed = next, true
			s.d.redrives.Set(report.QueueID, all)
		}
	}
	return changed, nil
}

// after returns an active redrive with a report applied.
func (r Redrive) after(report RedriveProgress) Redrive {
	was := r.State
	if report.State == TaskCancelling {
		r.State = TaskCancelling
		return r
	}
	if !report.behind(r.RedriveProgress) {
		r.RedriveProgress = report
	}
	if report.State.Active() {
		r.State = was
	} else {
		r.State, r.Code, r.Problem = report.State, report.Code, report.Problem
		r.Addresses, r.Ends, r.MovedEnds = nil, nil, nil
		if was == TaskCancelling {
			r.State, r.Code, r.Problem = TaskCancelled, 0, ""
		}
	}
	r.Problem = r.Problem[:min(len(r.Problem), MaxRedriveText)]
	return r
}

func (p RedriveProgress) behind(o RedriveProgress) bool {
	return o.Counted && !p.Counted ||
		cmp.Or(cmp.Compare(p.Part, o.Part), cmp.Compare(p.From, o.From), cmp.Compare(p.Redriven, o.Redriven)) < 0
}

// Redrives returns the active and the last redrives of a queue, newest first.
func (v *View) Redrives(queueID uint64) []Redrive { return v.d.redrives.at(queueID) }

// Redrive returns one of these.
func (v *View) Redrive(queueID, id uint64) (Redrive, bool) {
	all := v.Redrives(queueID)
	if i := indexOfRedrive(all, id); i >= 0 {
		return all[i], true
	}
	return Redrive{}, false
}

// ActiveRedrives returns the redrives that have not ended, by queue.
func (v *View) ActiveRedrives() []Redrive { return v.d.activeRedrives() }

func (d *data) activeRedrives() (active []Redrive) {
	for _, all := range d.redrives.Scan {
		for i := range all {
			if all[i].State.Active() {
				active = append(active, all[i])
			}
		}
	}
	return active
}
