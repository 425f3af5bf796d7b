package ensure

import (
	"cmp"
	"context"

	"google.golang.org/protobuf/proto"

	"github.com/tierq/tierq/queue/api/declare"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/code"
)

// Queue creates a queue, or changes the options that want names. It changes nothing if an option differs that is fixed.
func Queue(f Fleet, want *tierqv1.CreateQueueRequest, warn Warn) Round {
	return func(ctx context.Context) (again bool, err error) {
		have, err := f.LookUpQueue(ctx, want.Name)
		if err != nil {
			return false, err
		}
		if have == nil {
			_, err := f.CreateQueue(ctx, proto.CloneOf(want))
			return code.Is(err, code.QueueExistsMismatch), err
		}
		err = changeQueue(ctx, f, have, want, warn)
		return overtaken(err) || code.Is(err, code.UnknownQueue), err
	}
}

func changeQueue(ctx context.Context, f Fleet, have *tierqv1.Queue, want *tierqv1.CreateQueueRequest,
	warn Warn) (err error) {
	ds := declare.Queue(have, want)
	if ds.Need(declare.Recreate) {
		return declare.QueueRefusal(want.Name, ds)
	}
	if ds.Need(declare.Configure) {
		options := cmp.Or(have.Options, &tierqv1.QueueOptions{})
		declare.Merge(options, want.Options)
		_, err = f.ConfigureQueue(ctx, want.Name, options)
	}
	if err == nil && ds.Need(declare.Grow) {
		var grown *tierqv1.GrowQueueResponse
		grown, err = f.Grow(ctx, &tierqv1.GrowQueueRequest{Queue: want.Name, Partitions: want.Partitions})
		warn.all(grown.GetWarnings())
	}
	return unchanged("queue", want.Name, ds, err)
}
