package jobs_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"time"

	"github.com/tierq/tierq/node/nodetest"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/queue/client/jobs"
)

type Mail struct{ To string }

const welcome jobs.Kind[Mail] = "welcome"

func send(_ context.Context, job jobs.Job[Mail]) error {
	fmt.Println("attempt", job.Attempt, "for", job.Payload.To)
	if job.Attempt == 1 {
		return errors.New("the mail server is busy")
	}
	return nil
}

func Example() {
	ctx := context.Background()
	h, err := nodetest.Open(nodetest.Options{})
	check(err)
	defer h.Close()
	check(h.Client.EnsureQueue(ctx, "mail", client.QueueSpec{}))

	mail := jobs.Queue{Client: h.Client, Name: "mail"}
	_, err = welcome.Enqueue(ctx, mail, Mail{To: "ada"})
	check(err)

	// A program's main calls worker.RunUntilSignal.
	worker := jobs.Worker{Queue: "mail", Routes: []jobs.Route{welcome.Handle(send)}, Timeout: 30 * time.Second}
	h.Go(func(ctx context.Context) error { return worker.Run(ctx, h.Client) })
	h.WaitIdle("mail", "")
	h.Advance(2 * time.Second) // past the backoff
	h.WaitIdle("mail", "")
	// Output:
	// attempt 1 for ada
	// attempt 2 for ada
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
