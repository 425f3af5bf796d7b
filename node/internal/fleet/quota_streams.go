package fleet

import (
	"context"
	"net/http"
	"sync/atomic"
	"time"

	"github.com/tierq/tierq/internal/advice"
	"github.com/tierq/tierq/node/api"
	"github.com/tierq/tierq/node/internal/memory"
	"github.com/tierq/tierq/queue/api/tierq/v1/tierqv1connect"
	"github.com/tierq/tierq/queue/code"
)

const (
	// So many partitions of a waiting receive, or so many receipts that a stream remembers, take as much memory as an
	// idle stream does, and count as one more.
	partitionsPerStream = 4
	receiptsPerStream   = 256
	// streamRetry is the pause before a refused call asks for room again, streamPause that of an open stream.
	streamRetry = time.Second
	streamPause = 100 * time.Millisecond
	// lowMemoryStreams is how many streams a tenant may have on a host that is low on memory.
	lowMemoryStreams = 256
)

// seat is what one stream or receive takes of the stream quota.
type seat struct {
	account *account
	stream  bool
	size    int // guarded by Quotas.mu
	// spread is what a stream takes for waiting in all partitions.
	spread atomic.Int32
}

type seatKey struct{}

// seatOf returns the seat of a call; nil if the call did not come through the API listener.
func seatOf(ctx context.Context) *seat {
	s, _ := ctx.Value(seatKey{}).(*seat)
	return s
}

// InStream says whether a call is part of a stream at the API listener.
func InStream(ctx context.Context) bool {
	s := seatOf(ctx)
	return s != nil && s.stream
}

// resize changes a seat's size, or returns a refusal with code c. A seat can always shrink.
func (qs *Quotas) resize(s *seat, size int, c code.Code) (refusal *code.Error) {
	qs.mu.Lock()
	defer qs.mu.Unlock()
	switch more := size - s.size; {
	case more > 0 && qs.streams+more > int(qs.bounds.MaxStreams):
		refusal = code.New(c, "this host may hold %d streams and waiting receives: close some, "+
			"or raise bounds.max_streams in the host's configuration", qs.bounds.MaxStreams)
	case more > 0 && s.account.streams+more > s.account.maxStreams:
		refusal = code.New(c, "the tenant may hold %d streams and waiting receives on each host, and this call "+
			"counts as %d: close some, or raise the quota with %s", s.account.maxStreams, size, advice.RaiseQuota(
			s.account.leases.Tenant, "max-streams", uint64(s.account.maxStreams), uint64(s.account.streams+more)))
	case more > 0 && s.size == 0 && qs.mustShedLocked(s.account):
		return memory.Refusal(qs.raft.HostID(), "further streams and waiting receives")
	default:
		qs.streams, s.account.streams, s.size = qs.streams+more, s.account.streams+more, size
		return nil
	}
	refusal.RetryAfterMs = uint32(streamRetry.Milliseconds())
	return refusal
}

// mustShedLocked says whether a tenant gets no further stream for lack of memory. The tenants with the most streams are
// refused first, and each tenant keeps enough consumers to drain its queues.
func (qs *Quotas) mustShedLocked(a *account) bool {
	if a.streams < lowMemoryStreams || !qs.Memory.IsLow() {
		return false
	}
	for _, other := range qs.accounts {
		if other.streams > 2*a.streams {
			return false
		}
	}
	return true
}

// SeatCalls gives streams and receives a seat for as long as their handler runs. The handler goes behind the guard.
func (qs *Quotas) SeatCalls(next http.Handler, onRefusal func(code.Code)) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		stream := r.URL.Path == tierqv1connect.StreamServiceConsumeProcedure ||
			r.URL.Path == tierqv1connect.StreamServicePublishStreamProcedure
		if !stream && r.URL.Path != tierqv1connect.GroupServiceReceiveProcedure {
			next.ServeHTTP(w, r)
			return
		}
		s := &seat{account: qs.account(qs.raft.Catalog(), callingTenant(r.Context())), stream: stream}
		if stream {
			if refusal := qs.resize(s, 1, code.QuotaExceeded); refusal != nil {
				onRefusal(refusal.Code)
				api.Refuse(w, r, refusal)
				return
			}
		}
		defer qs.resize(s, 0, code.OK)
		next.ServeHTTP(w, r.WithContext(context.WithValue(r.Context(), seatKey{}, s)))
	})
}

// SeatReceive is SeatCalls for a receive that comes through another front. The caller must call leave.
func (qs *Quotas) SeatReceive(ctx context.Context) (_ context.Context, leave func()) {
	s := &seat{account: qs.account(qs.raft.Catalog(), callingTenant(ctx))}
	return context.WithValue(ctx, seatKey{}, s), func() { qs.resize(s, 0, code.OK) }
}

// AdmitReceive sizes the seat of a call that is about to receive.
func (qs *Quotas) AdmitReceive(ctx context.Context, r *api.Receive) error {
	s := seatOf(ctx)
	switch {
	case s == nil || r.Wait == 0:
	case s.stream:
		if r.Partition == nil {
			partitions, _ := qs.PartitionCount(ctx, r.Queue)
			s.spread.Store(int32(partitions / partitionsPerStream))
		}
		// A stream remembers a receipt until its consumer settles it, even after the lease has run out.
		size := 1 + int(s.spread.Load()) + r.Held/receiptsPerStream
		if refusal := qs.resize(s, size, code.ConsumerLimit); refusal != nil {
			select {
			case <-time.After(streamPause):
			case <-ctx.Done():
			}
			return refusal
		}
	case s.size == 0: // Otherwise this is one part of a receive over partitions, which was admitted as a whole.
		size := 1
		if r.Partition == nil {
			partitions, _ := qs.PartitionCount(ctx, r.Queue)
			size += int(partitions) / partitionsPerStream
		}
		if refusal := qs.resize(s, size, code.MaxWaitingPulls); refusal != nil {
			return refusal
		}
	}
	return nil
}
