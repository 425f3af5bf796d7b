package main

import (
	"context"
	"testing"

	"go.opentelemetry.io/otel"
	sdk "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/trace"

	"github.com/tierq/tierq/node/nodetest"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/queue/client/jobs"
)

// The page's own tests leave out two things that the page says of its worker.
func TestHandlerHasATimeLimitAndASpan(t *testing.T) {
	otel.SetTracerProvider(sdk.NewTracerProvider())
	h := nodetest.New(t)
	check(t, h.Client.EnsureQueue(t.Context(), "mail", client.QueueSpec{}))
	_, err := welcome.Enqueue(t.Context(), jobs.Queue{Client: h.Client, Name: "mail"}, Mail{To: "ada"})
	check(t, err)
	got := make(chan context.Context, 10)
	worker := newWorker(func(ctx context.Context, _ jobs.Job[Mail]) error {
		got <- ctx
		return nil
	})
	h.Go(func(ctx context.Context) error { return worker.Run(ctx, h.Client) })
	h.WaitIdle("mail", "")
	ctx := <-got
	if _, limited := ctx.Deadline(); !limited {
		t.Error("the handler has no time limit")
	}
	if !trace.SpanContextFromContext(ctx).IsSampled() {
		t.Error("the handler has no span")
	}
}
