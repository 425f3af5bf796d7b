package ensure

import (
	"context"

	"google.golang.org/protobuf/proto"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

// Schedule creates a schedule, or replaces one that differs from spec. A schedule that exists keeps a pause. One round
// is always enough.
func Schedule(ctx context.Context, f Fleet, queue, name string, spec *tierqv1.ScheduleSpec, warn Warn) error {
	have, err := f.LookUpSchedule(ctx, queue, name)
	if err != nil {
		return err
	}
	want := spec.Canonical()
	if have != nil {
		if want.Paused = have.GetSpec().GetPaused(); proto.Equal(have.Spec, want) {
			return nil
		}
	}
	put, err := f.PutSchedule(ctx, &tierqv1.PutScheduleRequest{Queue: queue, Name: name, Spec: want})
	warn.all(put.GetWarnings())
	return err
}
