//go:build linux && examples

package examples

import (
	"encoding/json"
	"flag"
	"fmt"
	"maps"
	"net"
	"net/http"
	"net/http/httptest"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/host/freeport"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/test/internal/rig"
)

var throughputRounds = flag.Int("throughput", 0, "rounds of TestThroughput")

// rates is what a program in queue/sdk/*/bench prints.
type rates struct {
	Enqueued float64 `json:"enqueue_per_s"`
	Done     float64 `json:"jobs_per_s"`
}

// TestThroughput drains empty jobs at a concurrency of 64, and prints the medians and ratios of one run.
func TestThroughput(t *testing.T) {
	if *throughputRounds == 0 {
		t.Skip("a measurement: run `make measure NAME=bench-workers`")
	}
	f := rig.NewFleet(t, 2, 1)
	admin, redis := f.Client(client.Options{}), startRedis(f)
	script := func(command string) func(string) rates {
		return func(queue string) (r rates) {
			out := shell(t, "../../queue/sdk", command, "BENCH_QUEUE="+queue, "REDIS_URL=redis://"+redis,
				"TIERQ_ADDR="+strings.Join(f.Addrs(), ","), "PYTHONPATH=python/src", "PYTHONDONTWRITEBYTECODE=1")
			require.NoError(t, json.Unmarshal([]byte(out), &r))
			return r
		}
	}
	app := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	defer app.Close()
	rows := map[string]func(queue string) rates{
		"TypeScript":   script("node typescript/bench/tierq_jobs.js 20000"),
		"BullMQ":       script("node typescript/bench/bullmq_jobs.js 20000"),
		"Python":       script("python python/bench/tierq_jobs.py 6000"),
		"Celery":       script("python python/bench/celery_jobs.py 2000"),
		"work-command": func(queue string) rates { return drainByRunner(f, admin, queue, 3000, "--", "true") },
		"work-url":     func(queue string) rates { return drainByRunner(f, admin, queue, 10_000, "--url", app.URL) },
	}
	names, enqueued, done := slices.Sorted(maps.Keys(rows)), map[string][]float64{}, map[string][]float64{}
	for round := range *throughputRounds {
		for _, name := range names {
			queue := fmt.Sprint(name, round)
			f.CreateQueue(admin, queue, nil)
			// The workers call host 1, which forwards their calls in the first round and then in every other one.
			f.CreateGroup(admin,
				&tierqv1.CreateGroupRequest{Queue: queue, Name: "workers", HomeHost: 2 - uint64(round%2)})
			f.AwaitTwoCopies(queue)
			r := rows[name](queue)
			enqueued[name], done[name] = append(enqueued[name], r.Enqueued), append(done[name], r.Done)
		}
	}
	median := func(all []float64) float64 { return slices.Sorted(slices.Values(all))[len(all)/2] }
	for _, name := range names {
		t.Logf("%-13s %6.0f enqueued/s %6.0f jobs/s of %.0f",
			name, median(enqueued[name]), median(done[name]), done[name])
	}
	t.Logf("TypeScript / BullMQ: %.2f", median(done["TypeScript"])/median(done["BullMQ"]))
	t.Logf("Python / Celery: %.2f", median(done["Python"])/median(done["Celery"]))
}

func startRedis(f *rig.Fleet) (addr string) {
	addr = freeport.For(f.T)
	host, port, _ := net.SplitHostPort(addr)
	startProgram(f.T, f, exec.Command("redis-server", "--bind", host, "--port", port, "--dir", f.Dir, "--save", "",
		"--appendonly", "yes", "--appendfsync", "always"), &transcript{})
	rig.Eventually(f.T, exampleWithin, "Redis listens", func() error {
		conn, err := net.Dial("tcp", addr)
		if err != nil {
			return err
		}
		return conn.Close()
	})
	return addr
}

func drainByRunner(f *rig.Fleet, c *client.Client, queue string, jobs int, target ...string) rates {
	_, err := c.Publish(f.T.Context(), queue, slices.Repeat([]client.Message{{Body: make([]byte, 100)}}, jobs)...)
	require.NoError(f.T, err)
	args, began := append([]string{"work", queue, "--group", "workers", "--concurrency", "64"}, target...), time.Now()
	defer startProgram(f.T, f, exec.Command(rig.Program(f.T), args...), &transcript{}).stop()
	f.AwaitFinished(queue, "workers", exampleWithin)
	return rates{Done: float64(jobs) / time.Since(began).Seconds()}
}
