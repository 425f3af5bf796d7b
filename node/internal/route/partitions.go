package route

import (
	"cmp"
	"context"
	"fmt"
	"sync"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/tierq/tierq/node/internal/apierror"
	"github.com/tierq/tierq/queue/code"
)

func partitionField(m proto.Message) protoreflect.FieldDescriptor {
	return m.ProtoReflect().Descriptor().Fields().ByName("partition")
}

// InPartition copies a request and names a partition in the copy.
func InPartition[Req any](m *Req, p uint32) *Req {
	one := proto.Clone(any(m).(proto.Message))
	one.ProtoReflect().Set(partitionField(one), protoreflect.ValueOfUint32(p))
	return any(one).(*Req)
}

// Each makes a call in every partition side by side, and merges the answers. Its error is that of the first partition
// that has one. The work of the others stays done, so the call must be safe to repeat.
func Each[Req, Resp any](h Handler[Req, Resp], merge func([]*Resp) *Resp) Spread[Req, Resp] {
	return func(ctx context.Context, m *Req, n int) (*Resp, error) {
		parts, errs := make([]*Resp, n), make([]error, n)
		var wg sync.WaitGroup
		for p := range uint32(n) {
			wg.Go(func() {
				parts[p], errs[p] = Call(ctx, h, InPartition(m, p))
				errs[p] = OfPartition(p, errs[p])
			})
		}
		wg.Wait()
		if err := cmp.Or(errs...); err != nil {
			return nil, err
		}
		return merge(parts), nil
	}
}

// OfPartition says in which partition a call for all of them failed. Another host's refusal stays as it is.
func OfPartition(p uint32, err error) error {
	e := code.Of(err)
	if _, sent := err.(*connect.Error); sent || e == nil {
		return err
	}
	out := *e
	out.Text = fmt.Sprintf("partition %d: %s", p, apierror.Sentence(e))
	return &out
}

// Walk makes a call about addresses partition by partition, from one on, until a partition has more or limit items
// are treated (0: no limit). one answers how many it treated and where its partition goes on, 0 at its end. The place to go
// on from is returned, address 0 at the end of the last partition. An error behind the first step is left for the next
// walk to meet, as an answer would deny what was done.
func Walk(ctx context.Context, n int, from uint32, address, limit uint64,
	one func(partition uint32, address, left uint64) (done, next uint64, err error)) (uint32, uint64, error) {
	if int(from) >= n {
		return 0, 0, code.New(code.UnknownPartition, "from_partition: %d, the queue has %d, numbered from 0", from, n)
	}
	treated := uint64(0)
	for p := from; ; p++ {
		left := uint64(0)
		if limit > 0 {
			left = limit - treated
		}
		done, next, err := one(p, address, left)
		treated += done
		switch {
		case err != nil && p == from:
			return 0, 0, err
		case err != nil:
			return p, max(address, 1), nil
		case next != 0 || int(p) == n-1:
			return p, next, nil
		}
		address = 1
		if limit > 0 && treated >= limit || short(ctx) {
			return p + 1, address, nil
		}
	}
}

// walkMargin is how long before its deadline a walk begins no further partition.
const walkMargin = 2 * time.Second

func short(ctx context.Context) bool {
	end, ok := ctx.Deadline()
	return ctx.Err() != nil || ok && time.Until(end) < walkMargin
}
