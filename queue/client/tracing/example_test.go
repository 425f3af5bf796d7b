package tracing_test

import (
	"context"
	"fmt"
	"log"

	sdk "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"

	"github.com/tierq/tierq/node/nodetest"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/queue/client/tracing"
)

func Example() {
	h, err := nodetest.Open(nodetest.Options{})
	check(err)
	defer h.Close()
	check(h.Client.EnsureQueue(context.Background(), "mail", client.QueueSpec{}))

	// A program that calls otel.SetTracerProvider uses tracing.Inject and tracing.Wrap instead.
	exporter := tracetest.NewInMemoryExporter()
	tracer := tracing.Tracer{Provider: sdk.NewTracerProvider(sdk.WithSyncer(exporter))}

	ctx, signup := tracer.Provider.Tracer("shop").Start(context.Background(), "sign up")
	defer signup.End()
	message := client.Message{Body: []byte("ada")}
	tracer.Inject(ctx, &message)
	_, err = h.Client.Publish(ctx, "mail", message)
	check(err)

	handler := tracer.Wrap(func(context.Context, *client.Delivery) error { return nil })
	h.Go(func(ctx context.Context) error {
		return h.Client.Consume(ctx, "mail", "", handler, client.ConsumeOptions{})
	})
	h.WaitIdle("mail", "")

	for _, span := range exporter.GetSpans() {
		fmt.Println(span.Name, "links to sign up:", span.Links[0].SpanContext.SpanID() == signup.SpanContext().SpanID())
	}
	// Output: process mail links to sign up: true
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
