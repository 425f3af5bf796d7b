// Package tracing carries an OpenTelemetry trace from a publish to the handlers of its message.
//
// [Inject] writes the caller's span into the headers traceparent and tracestate. [Wrap] runs a handler in a span
// "process QUEUE" that links to that span. The handler's span starts a trace of its own, because a delay can last for
// days; [Tracer.Continue] changes that. Retries, redrives and dead-letter copies keep headers, so every attempt links
// to the one publish.
//
// The package uses only the API of OpenTelemetry. The program installs an SDK and an exporter; without them no span is
// recorded, but a handler still passes the message's context on to what it publishes.
package tracing

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/propagation"
	"go.opentelemetry.io/otel/trace"

	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/queue/client/internal/failure"
	"github.com/tierq/tierq/queue/client/internal/outcome"
	"github.com/tierq/tierq/queue/client/jobs"
)

const (
	scope = "github.com/tierq/tierq/queue/client/tracing"
	// maxHeaders is the limit of a message in every queue.
	maxHeaders = 64
)

// Tracer has Inject and Wrap for a program that does not use OpenTelemetry's globals.
type Tracer struct {
	// Provider makes the spans. Defaults to the global provider.
	Provider trace.TracerProvider
	// Propagator carries further context, such as baggage. W3C Trace Context is always carried. Defaults to the
	// global propagator.
	Propagator propagation.TextMapPropagator
	// Continue makes a handler's span a child of the publish, so that a request and its jobs share one trace. The span
	// keeps its link. This is the default of the packages for Python and TypeScript.
	Continue bool
}

// Inject is [Tracer.Inject] with the globals. It fits jobs.Queue.OnEnqueue.
func Inject(ctx context.Context, m *client.Message) { Tracer{}.Inject(ctx, m) }

// Wrap is [Tracer.Wrap] with the globals. It fits jobs.Worker.Middleware.
func Wrap(next client.Handler) client.Handler { return Tracer{}.Wrap(next) }

// Inject adds the context of ctx's span to the headers of m. It replaces no header, and adds none beyond the 64 that a
// message may have. A message that has a traceparent stays as it is.
func (t Tracer) Inject(ctx context.Context, m *client.Message) {
	has := func(name string) bool {
		return slices.ContainsFunc(m.Headers, func(h client.Header) bool { return h.Name == name })
	}
	if has("traceparent") {
		return
	}
	fields := propagation.MapCarrier{}
	t.propagator().Inject(ctx, fields)
	m.Headers = slices.Clip(m.Headers) // Messages may share an array of headers.
	// traceparent is first in line for the room that is left.
	for _, name := range append([]string{"traceparent"}, slices.Sorted(maps.Keys(fields))...) {
		if value := fields[name]; value != "" && !has(name) && len(m.Headers) < maxHeaders {
			m.Headers = append(m.Headers, client.Header{Name: name, Value: []byte(value)})
		}
	}
}

// Wrap returns a handler that runs next in a span. An error or a panic marks the span as failed. A
// release does not, nor does an error after a stop or a lost lease has interrupted the handler.
func (t Tracer) Wrap(next client.Handler) client.Handler {
	return func(ctx context.Context, d *client.Delivery) error {
		// A span around Consume is not the publish.
		ctx = t.propagator().Extract(trace.ContextWithSpanContext(ctx, trace.SpanContext{}), headersOf{d})
		options := []trace.SpanStartOption{
			trace.WithSpanKind(trace.SpanKindConsumer), trace.WithAttributes(attributesOf(d)...),
		}
		if !t.Continue {
			options = append(options, trace.WithNewRoot())
		}
		if publish := trace.SpanContextFromContext(ctx); publish.IsValid() {
			options = append(options, trace.WithLinks(trace.Link{SpanContext: publish}))
		}
		ctx, span := t.provider().Tracer(scope).Start(ctx, "process "+d.Queue, options...)
		err := errNoReturn
		defer func() {
			defer span.End()
			if err == errNoReturn || outcome.Of(ctx, err).Failed() {
				span.SetStatus(codes.Error, outcome.Text(err))
				span.SetAttributes(attribute.String("error.type", errorType(err)))
			}
		}()
		err = next(ctx, d)
		return err
	}
}

var errNoReturn = errors.New("the handler did not return")

// errorType names the kind of a failure with few distinct values: the first type that fmt.Errorf has not made.
func errorType(err error) string {
	if _, crashed := errors.AsType[*failure.Crash](err); crashed || err == errNoReturn {
		return "panic"
	}
	name := fmt.Sprintf("%T", err)
	if cause := errors.Unwrap(err); cause != nil && strings.HasPrefix(name, "*fmt.") {
		return errorType(cause)
	}
	return name
}

func (t Tracer) provider() trace.TracerProvider {
	if t.Provider == nil {
		return otel.GetTracerProvider()
	}
	return t.Provider
}

// propagator adds Trace Context, because the global propagator carries nothing until a program sets it.
func (t Tracer) propagator() propagation.TextMapPropagator {
	further := t.Propagator
	if further == nil {
		further = otel.GetTextMapPropagator()
	}
	return propagation.NewCompositeTextMapPropagator(further, propagation.TraceContext{})
}

func attributesOf(d *client.Delivery) []attribute.KeyValue {
	attributes := []attribute.KeyValue{
		attribute.String("messaging.system", "tierq"),
		attribute.String("messaging.operation.name", "process"),
		attribute.String("messaging.operation.type", "process"),
		attribute.String("messaging.destination.name", d.Queue),
		attribute.String("messaging.destination.partition.id", strconv.FormatUint(uint64(d.Partition), 10)),
		attribute.String("messaging.consumer.group.name", d.Group),
		attribute.String("messaging.message.id", d.ID()),
		attribute.Int64("messaging.tierq.attempt", int64(d.Attempt)),
		attribute.Int64("messaging.tierq.waited_ms", max(time.Since(d.Published).Milliseconds(), 0)),
	}
	if kind := d.Header(jobs.KindHeader); kind != "" {
		// An exporter refuses a whole batch for one text that is not UTF-8.
		kind = strings.ToValidUTF8(kind[:min(len(kind), jobs.MaxKindBytes)], "")
		attributes = append(attributes, attribute.String("messaging.tierq.kind", kind))
	}
	return attributes
}

// headersOf lets a propagator read the headers of a delivery.
type headersOf struct{ d *client.Delivery }

func (h headersOf) Get(name string) string { return h.d.Header(name) }
func (h headersOf) Set(string, string)     {}

func (h headersOf) Keys() []string {
	names := make([]string, len(h.d.Headers))
	for i, header := range h.d.Headers {
		names[i] = header.Name
	}
	return names
}
