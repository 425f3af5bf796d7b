// Package ensure has the rules by which a program declares its queues, groups and schedules. The Go client applies them
// over the network, which also works with older hosts. A host applies them for the callers of DeclareService.
//
// A declaration reads first, and changes only what differs, so a caller without the role admin succeeds as long as
// nothing does. The package neither waits nor retries: the caller repeats a [Round] for as long as the round asks.
package ensure

import (
	"cmp"
	"context"
	"fmt"

	"github.com/tierq/tierq/queue/api/declare"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/code"
)

// Fleet makes the calls of tierq.v1 that a declaration amounts to. The methods are those of the Go client, and every
// error is a *code.Error.
type Fleet interface {
	// LookUpQueue returns nil if there is no such queue.
	LookUpQueue(ctx context.Context, name string) (*tierqv1.Queue, error)
	LocateQueue(ctx context.Context, name string) (*tierqv1.LocateQueueResponse, error)
	CreateQueue(ctx context.Context, req *tierqv1.CreateQueueRequest) (*tierqv1.CreateQueueResponse, error)
	ConfigureQueue(ctx context.Context, queue string, options *tierqv1.QueueOptions) (*tierqv1.Queue, error)
	Grow(ctx context.Context, req *tierqv1.GrowQueueRequest) (*tierqv1.GrowQueueResponse, error)

	ListGroups(ctx context.Context, queue string) ([]*tierqv1.Group, error)
	CreateGroup(ctx context.Context, req *tierqv1.CreateGroupRequest) (*tierqv1.Group, error)
	ConfigureGroup(ctx context.Context, queue, name string, config *tierqv1.GroupConfig,
		version uint64) (*tierqv1.Group, error)

	// LookUpSchedule returns nil if the queue has no such schedule.
	LookUpSchedule(ctx context.Context, queue, name string) (*tierqv1.Schedule, error)
	PutSchedule(ctx context.Context, req *tierqv1.PutScheduleRequest) (*tierqv1.PutScheduleResponse, error)
}

// Round reads once, and changes what differs. again asks for another round after a pause, also beside an error.
type Round func(ctx context.Context) (again bool, err error)

// Warn takes a sentence for the program's log. filter is set if the sentence is about the filter that a group keeps.
type Warn func(text string, filter []string)

func (w Warn) all(texts []string) {
	for _, text := range texts {
		w(text, nil)
	}
}

// overtaken reports whether somebody else has made a change first, or the outcome is unknown. A new look tells more.
func overtaken(err error) bool {
	e := code.Of(err)
	return e != nil && (e.Code == code.MutationFenced || e.Effect == code.EffectMaybe)
}

// unchanged adds to the error of a change what was to be changed.
func unchanged(what, name string, ds declare.Differences, err error) error {
	refusal := code.Of(err)
	if refusal == nil {
		return err
	}
	e := *refusal
	e.Text = fmt.Sprintf("change %s %q (%v): %s", what, name, ds, cmp.Or(e.Text, e.Code.Info().Text))
	return &e
}
