package backup

import (
	"fmt"
	"slices"

	"github.com/tierq/tierq/queue/code"
)

// Outcome is what a restore does with one queue of a backup.
type Outcome uint8

const (
	// Created says that the name was free, and that the queue is back as it was saved.
	Created Outcome = iota
	// Replaced says that the saved queue has taken the place of the live one.
	Replaced
	// Filled says that the live queue had never stored a message, and has got the saved messages.
	Filled
	// Added says that the live queue has got the saved messages beside its own.
	Added
	// Unchanged says that an earlier restore of the backup had finished the queue.
	Unchanged
	// LeftOut says that the live queue is in use, and was not touched.
	LeftOut
	// Failed says that the restore of the queue has not ended. Another restore continues it.
	Failed
)

func (o Outcome) String() string {
	return [...]string{"created", "replaced", "filled", "added", "unchanged", "left-out", "failed"}[o]
}

// report returns the result of each job, and an error unless all queues are restored. The error is the first failure,
// and further failures become notes.
func report(jobs []*job) (all []Restored, err error) {
	var left []*job
	for _, j := range jobs {
		if all = append(all, j.out); j.out.Outcome == LeftOut {
			left = append(left, j)
		} else if err == nil {
			err = j.failure
		} else if j.failure != nil {
			j.notef("%v", j.failure)
		}
	}
	if err != nil || len(left) == 0 {
		return all, err
	}
	which := fmt.Sprintf("queue %s is left out, because it exists and is", left[0].label)
	if len(left) > 1 {
		which = fmt.Sprintf("%d queues, such as %s, are left out, because they exist and are", len(left), left[0].label)
	}
	return all, code.New(code.QueueExistsMismatch, "%s in use: repeat the command with --add to keep both the live "+
		"and the saved messages, or restore one queue with --queue and either --as or --replace", which)
}

// onlyRestored removes the queues that are not restored from the result of a restore.
func onlyRestored(all []Restored, err error) ([]Restored, error) {
	return slices.DeleteFunc(all, func(r Restored) bool { return r.Outcome == LeftOut || r.Outcome == Failed }), err
}
