//go:build linux && examples

package examples

import (
	"context"
	"os/exec"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	sdk "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"

	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/queue/client/jobs"
	"github.com/tierq/tierq/queue/client/tracing"
	"github.com/tierq/tierq/test/internal/rig"
)

// span is what an exporter has got. The programs print it as "span TRACE,ID,PARENT,NAME".
type span struct{ trace, id, parent, name string }

// TestAppsShareOneTrace follows a request in Python through a job in TypeScript to a job in Go.
func TestAppsShareOneTrace(t *testing.T) {
	pythonPath, dir, f := installPython(t), t.TempDir(), rig.NewFleet(t, 2, 1)
	shell(t, "testdata", `cp traced.py traced.ts traced/* "$TO"`, "TO="+dir)
	installNode(t, dir)
	var out transcript
	run := func(interpreter, file string) program {
		cmd := exec.Command(interpreter, file)
		cmd.Dir = dir
		return startProgram(t, f, cmd, &out, pythonPath)
	}
	run("python", "traced.py").awaitSuccess()
	worker := run("node", "traced.ts")
	out.await(t, "done", 1)
	worker.stop()

	spans := map[string]span{}
	for line := range out.of("span") {
		fields := strings.Split(line, ",")
		spans[fields[3]] = span{fields[0], fields[1], fields[2], fields[3]}
	}
	last := runTracedJob(t, f.Client(client.Options{}))
	spans[last.name] = last

	chain := []string{"POST /orders", "send orders", "process orders", "send shipments", "process shipments"}
	require.Len(t, spans, len(chain))
	require.Len(t, last.trace, 32)
	parent := ""
	for _, name := range chain {
		require.Contains(t, spans, name)
		assert.Equal(t, span{last.trace, spans[name].id, parent, name}, spans[name])
		parent = spans[name].id
	}
	t.Logf("trace %s: %s", last.trace, strings.Join(chain, " > "))
}

// runTracedJob runs the one job of the queue shipments, and returns its span.
func runTracedJob(t *testing.T, c *client.Client) span {
	exporter := tracetest.NewInMemoryExporter()
	tracer := tracing.Tracer{Provider: sdk.NewTracerProvider(sdk.WithSyncer(exporter)), Continue: true}
	ctx, stop := context.WithTimeout(t.Context(), exampleWithin)
	defer stop()
	ship := jobs.Kind[struct{ ID int }]("ship").Handle(func(_ context.Context, job jobs.Job[struct{ ID int }]) error {
		assert.Equal(t, 7, job.Payload.ID)
		stop()
		return nil
	})
	worker := jobs.Worker{Queue: "shipments", Routes: []jobs.Route{ship}, Middleware: []jobs.Middleware{tracer.Wrap}}
	require.NoError(t, worker.Run(ctx, c))
	require.Len(t, exporter.GetSpans(), 1)
	s := exporter.GetSpans()[0]
	return span{s.SpanContext.TraceID().String(), s.SpanContext.SpanID().String(), s.Parent.SpanID().String(), s.Name}
}
