package tracing_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/baggage"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/propagation"
	sdk "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"
	"go.opentelemetry.io/otel/trace"

	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/queue/client/tracing"
)

const parent = "00-11111111111111111111111111111111-2222222222222222-01"

func recording() (tracing.Tracer, *tracetest.InMemoryExporter) {
	spans := tracetest.NewInMemoryExporter()
	return tracing.Tracer{Provider: sdk.NewTracerProvider(sdk.WithSyncer(spans))}, spans
}

func headers(pairs ...string) (out []client.Header) {
	for pair := range slices.Chunk(pairs, 2) {
		out = append(out, client.Header{Name: pair[0], Value: []byte(pair[1])})
	}
	return out
}

func traced(ctx context.Context) context.Context {
	return propagation.TraceContext{}.Extract(ctx, propagation.MapCarrier{"traceparent": parent, "tracestate": "a=b"})
}

func TestInject(t *testing.T) {
	var many []string
	for i := range 63 {
		many = append(many, fmt.Sprint(i), "")
	}
	for name, c := range map[string]struct{ before, added []string }{
		"without a global propagator": {[]string{"x", "y"}, []string{"traceparent", parent, "tracestate", "a=b"}},
		"another trace stays whole":   {[]string{"traceparent", "mine"}, nil},
		"no header is replaced":       {[]string{"tracestate", "c=d"}, []string{"traceparent", parent}},
		"room for one header":         {many, []string{"traceparent", parent}},
		"no room":                     {append(many, "last", ""), nil},
	} {
		m := client.Message{Headers: headers(c.before...)}
		tracing.Inject(traced(t.Context()), &m)
		assert.Equal(t, headers(slices.Concat(c.before, c.added)...), m.Headers, name)
	}

	var m client.Message
	tracing.Inject(t.Context(), &m)
	assert.Empty(t, m.Headers, "there is no span")

	shared := make([]client.Header, 0, 4)
	tracing.Inject(traced(t.Context()), &client.Message{Headers: shared})
	assert.Zero(t, shared[:1][0], "the caller's array is not written")
}

func TestWithoutAnSDKTheContextIsPassedOn(t *testing.T) {
	tracer := tracing.Tracer{Propagator: propagation.Baggage{}}
	in := headers("traceparent", parent, "baggage", "user=ada")
	var out client.Message
	require.NoError(t, tracer.Wrap(func(ctx context.Context, _ *client.Delivery) error {
		assert.Equal(t, "ada", baggage.FromContext(ctx).Member("user").Value())
		tracer.Inject(ctx, &out)
		return nil
	})(t.Context(), &client.Delivery{Headers: in}))
	assert.Equal(t, in, out.Headers)
}

func TestSpan(t *testing.T) {
	tracer, spans := recording()
	d := &client.Delivery{Queue: "mail", Group: "senders", Attempt: 3, Published: time.Now().Add(-time.Hour),
		Headers: headers("traceparent", parent, "kind", "\xff"+strings.Repeat("k", 1000))}
	var inside trace.SpanContext
	require.NoError(t, tracer.Wrap(func(ctx context.Context, _ *client.Delivery) error {
		inside = trace.SpanContextFromContext(ctx)
		return nil
	})(t.Context(), d))

	span := spans.GetSpans()[0]
	assert.Equal(t, "process mail", span.Name)
	assert.Equal(t, span.SpanContext, inside)
	assert.False(t, span.Parent.IsValid(), "the span is no child")
	require.Len(t, span.Links, 1)
	assert.Equal(t, "2222222222222222", span.Links[0].SpanContext.SpanID().String())
	assert.Subset(t, span.Attributes, []attribute.KeyValue{
		attribute.String("messaging.consumer.group.name", "senders"), attribute.Int64("messaging.tierq.attempt", 3),
		attribute.String("messaging.tierq.kind", strings.Repeat("k", 127)),
	})
	set := attribute.NewSet(span.Attributes...)
	waited, _ := set.Value("messaging.tierq.waited_ms")
	assert.GreaterOrEqual(t, waited.AsInt64(), time.Hour.Milliseconds())
}

func TestContinue(t *testing.T) {
	tracer, spans := recording()
	tracer.Continue = true
	around, _ := tracer.Provider.Tracer("test").Start(t.Context(), "consume")
	handler := tracer.Wrap(func(context.Context, *client.Delivery) error { return nil })
	require.NoError(t, handler(around, &client.Delivery{Headers: headers("traceparent", parent)}))
	require.NoError(t, handler(around, &client.Delivery{}))

	child, alone := spans.GetSpans()[0], spans.GetSpans()[1]
	assert.Equal(t, "11111111111111111111111111111111", child.SpanContext.TraceID().String())
	assert.Equal(t, "2222222222222222", child.Parent.SpanID().String())
	assert.Len(t, child.Links, 1)
	assert.False(t, alone.Parent.IsValid(), "a span around Consume is no parent")
}

func TestNoLinkWithoutAValidParent(t *testing.T) {
	for _, in := range [][]client.Header{nil, headers("traceparent", "nonsense")} {
		tracer, spans := recording()
		handler := tracer.Wrap(func(context.Context, *client.Delivery) error { return nil })
		require.NoError(t, handler(traced(t.Context()), &client.Delivery{Headers: in}))
		assert.Empty(t, spans.GetSpans()[0].Links, "the span around Consume is not the publish")
	}
}

func TestAnInterruptedHandlerHasNotFailed(t *testing.T) {
	stopped, stop := context.WithCancel(t.Context())
	stop()
	tracer, spans := recording()
	handler := tracer.Wrap(func(ctx context.Context, _ *client.Delivery) error { return ctx.Err() })
	require.Error(t, handler(stopped, &client.Delivery{}))
	assert.Equal(t, codes.Unset, spans.GetSpans()[0].Status.Code)
}

// A collector refuses a whole batch that is too large.
func TestALongErrorIsCut(t *testing.T) {
	tracer, spans := recording()
	long := errors.New("x" + strings.Repeat("é", 1<<20))
	handler := tracer.Wrap(func(context.Context, *client.Delivery) error { return long })
	require.Error(t, handler(t.Context(), &client.Delivery{}))
	assert.Equal(t, long.Error()[:1023], spans.GetSpans()[0].Status.Description)
}

func TestStatus(t *testing.T) {
	for err, want := range map[error]codes.Code{
		nil: codes.Unset, client.ErrRelease: codes.Unset,
		errors.New("busy"): codes.Error, &client.Reject{}: codes.Error,
	} {
		tracer, spans := recording()
		handler := tracer.Wrap(func(context.Context, *client.Delivery) error { return err })
		got := handler(t.Context(), &client.Delivery{})
		assert.Equal(t, err, got)
		assert.Equal(t, want, spans.GetSpans()[0].Status.Code, err)
	}

	tracer, spans := recording()
	handler := tracer.Wrap(func(context.Context, *client.Delivery) error { panic("boom") })
	assert.PanicsWithValue(t, "boom", func() { _ = handler(t.Context(), &client.Delivery{}) })
	assert.Equal(t, codes.Error, spans.GetSpans()[0].Status.Code)
}

func TestFailedSpanNamesItsErrorAndMessage(t *testing.T) {
	tracer, spans := recording()
	failure := fmt.Errorf("order 7: %w", &client.Reject{})
	handler := tracer.Wrap(func(context.Context, *client.Delivery) error { return failure })
	assert.Error(t, handler(t.Context(), &client.Delivery{Queue: "q", Partition: 2, Address: 7}))
	assert.Subset(t, spans.GetSpans()[0].Attributes, []attribute.KeyValue{
		attribute.String("error.type", "*client.Reject"), attribute.String("messaging.message.id", "q/2/7"),
	})
}
