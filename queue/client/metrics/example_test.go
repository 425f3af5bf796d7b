package metrics_test

import (
	"context"
	"log"
	"os"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/common/expfmt"

	"github.com/tierq/tierq/node/nodetest"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/queue/client/jobs"
	"github.com/tierq/tierq/queue/client/metrics"
)

func Example() {
	const welcome jobs.Kind[string] = "welcome"
	worker := jobs.Worker{Queue: "mail", Routes: []jobs.Route{
		welcome.Handle(func(context.Context, jobs.Job[string]) error { return nil }),
	}}
	figures := metrics.New(worker.Kinds()...)
	worker.Middleware = append(worker.Middleware, figures.Wrap)
	worker.Consume.OnSettled = figures.OnSettled
	registry := prometheus.NewRegistry() // A program serves it with promhttp.HandlerFor.
	registry.MustRegister(figures)

	ctx := context.Background()
	h, err := nodetest.Open(nodetest.Options{})
	check(err)
	defer h.Close()
	check(h.Client.EnsureQueue(ctx, "mail", client.QueueSpec{}))
	_, err = welcome.Enqueue(ctx, jobs.Queue{Client: h.Client, Name: "mail"}, "ada")
	check(err)
	h.Go(func(ctx context.Context) error { return worker.Run(ctx, h.Client) })
	h.WaitIdle("mail", "")

	families, err := registry.Gather()
	check(err)
	for _, family := range families {
		if family.GetName() == "tierq_worker_handled_total" {
			family.Help = nil
			_, err = expfmt.MetricFamilyToText(os.Stdout, family)
			check(err)
		}
	}
	// Output:
	// # TYPE tierq_worker_handled_total counter
	// tierq_worker_handled_total{group="$default",kind="welcome",outcome="ack",queue="mail"} 1
	// tierq_worker_handled_total{group="$default",kind="welcome",outcome="interrupted",queue="mail"} 0
	// tierq_worker_handled_total{group="$default",kind="welcome",outcome="nack",queue="mail"} 0
	// tierq_worker_handled_total{group="$default",kind="welcome",outcome="reject",queue="mail"} 0
	// tierq_worker_handled_total{group="$default",kind="welcome",outcome="release",queue="mail"} 0
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
