package tracing_test

import (
	"context"
	"errors"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"go.opentelemetry.io/otel/codes"

	"github.com/tierq/tierq/internal/fleettest"
	"github.com/tierq/tierq/node/nodetest"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/queue/client/jobs"
	"github.com/tierq/tierq/queue/client/tracing"
)

const welcome jobs.Kind[string] = "welcome"

func TestEveryAttemptLinksToThePublish(t *testing.T) {
	fleettest.Run(t, testEveryAttemptLinksToThePublish)
}

func testEveryAttemptLinksToThePublish(t *testing.T) {
	h := nodetest.New(t)
	for name, publish := range map[string]func(t *testing.T, queue string){
		"go": func(t *testing.T, queue string) {
			q := jobs.Queue{Client: h.Client, Name: queue, OnEnqueue: tracing.Inject}
			_, err := welcome.Enqueue(traced(t.Context()), q, "ada")
			require.NoError(t, err)
		},
		"http": func(t *testing.T, queue string) {
			url := "http://" + h.Addr + "/v1/queues/" + queue + "/messages?header.kind=welcome"
			r, err := http.NewRequestWithContext(t.Context(), http.MethodPost, url, strings.NewReader(`"ada"`))
			require.NoError(t, err)
			r.Header, r.Close = http.Header{"Traceparent": {parent}, "Tracestate": {"a=b"}}, true
			answer, err := http.DefaultClient.Do(r)
			require.NoError(t, err)
			defer answer.Body.Close()
			require.Equal(t, http.StatusOK, answer.StatusCode)
		},
	} {
		t.Run(name, func(t *testing.T) {
			ctx, c, dead := t.Context(), h.Client, name+"-dead"
			require.NoError(t, c.EnsureQueue(ctx, name, client.QueueSpec{}))
			require.NoError(t, c.EnsureQueue(ctx, dead, client.QueueSpec{}))
			policy := client.GroupSpec{MaxAttempts: 2, Backoff: time.Millisecond}
			require.NoError(t, c.EnsureGroup(ctx, name, "redriven", policy))
			policy.DeadLetterQueue = dead
			require.NoError(t, c.EnsureGroup(ctx, name, "copied", policy))
			publish(t, name)

			tracer, spans := recording()
			route := welcome.Handle(func(_ context.Context, job jobs.Job[string]) error {
				if job.Queue == dead || job.Round > 0 {
					return nil
				}
				return errors.New("busy")
			})
			work := func(queue, group string, total int) {
				w := jobs.Worker{
					Queue: queue, Group: group, Routes: []jobs.Route{route}, Middleware: []jobs.Middleware{tracer.Wrap},
				}
				defer h.Go(func(ctx context.Context) error { return w.Run(ctx, c) })()
				ended := func() bool { return len(spans.GetSpans()) == total }
				require.Eventually(t, ended, time.Minute, time.Millisecond)
				h.WaitIdle(queue, group) // A failure just before the stop would use no attempt.
			}
			work(name, "copied", 2)
			work(dead, "", 3)
			work(name, "redriven", 5)
			_, _, err := c.RedriveDeadLetters(ctx, name, "redriven")
			require.NoError(t, err)
			work(name, "redriven", 6)

			var statuses []codes.Code
			for _, span := range spans.GetSpans() {
				statuses = append(statuses, span.Status.Code)
				require.Len(t, span.Links, 1)
				link := span.Links[0].SpanContext
				assert.Equal(t, parent, "00-"+link.TraceID().String()+"-"+link.SpanID().String()+"-01")
				assert.Equal(t, "a=b", link.TraceState().String())
			}
			const failed, fine = codes.Error, codes.Unset
			assert.Equal(t, []codes.Code{failed, failed, fine, failed, failed, fine}, statuses)
			assert.Equal(t, "process "+dead, spans.GetSpans()[2].Name)
		})
	}
}
