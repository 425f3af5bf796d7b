package api

import (
	"context"
	"math"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/tierq/tierq/node/internal/route"
	"github.com/tierq/tierq/queue"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

// A field that is added to Message must be added to deliveryOverhead.
func TestDeliveryOverheadCoversEveryField(t *testing.T) {
	m := &tierqv1.Message{
		Receipt: strings.Repeat("r", 87), LastFailure: strings.Repeat("f", queue.MaxReasonBytes),
		Key: make([]byte, queue.MaxKeyBytes), Body: make([]byte, 3<<20),
		IdempotencyKey: strings.Repeat("i", queue.MaxJobIDBytes),
	}
	for range queue.MaxHeaders {
		m.Headers = append(m.Headers, &tierqv1.Header{Name: strings.Repeat("n", 1<<14), Value: make([]byte, 1<<14)})
	}
	r := m.ProtoReflect()
	for i := range r.Descriptor().Fields().Len() {
		switch f := r.Descriptor().Fields().Get(i); f.Kind() {
		case protoreflect.Uint64Kind:
			r.Set(f, protoreflect.ValueOfUint64(math.MaxUint64))
		case protoreflect.Uint32Kind:
			r.Set(f, protoreflect.ValueOfUint32(math.MaxUint32))
		default:
			require.True(t, r.Has(f), "give %s its greatest value", f.Name())
		}
	}
	require.LessOrEqual(t, new(answerSize).of(m)-route.Payload(m), deliveryOverhead)
}

// settleTenants records the tenant of each settle that has time left.
type settleTenants struct {
	unknownQueues
	tenants []string
}

func (b *settleTenants) Settle(ctx context.Context, _ Settle) ([]SettleResult, error) {
	if ctx.Err() == nil {
		b.tenants = append(b.tenants, TenantOf(ctx))
	}
	return nil, ctx.Err()
}

func TestUnsentMessagesGoBackToTheirTenant(t *testing.T) {
	b := &settleTenants{}
	s := NewServer(Options{Backend: b})
	ctx, cancel := context.WithCancel(WithTenant(t.Context(), "acme"))
	cancel()
	groupService{s}.giveBack(ctx, "q", "g", []*tierqv1.Message{{Receipt: "r"}})
	(&consumer{s: streamService{s}}).release(ctx, []string{"r"})
	require.Equal(t, []string{"acme", "acme"}, b.tenants)
}
