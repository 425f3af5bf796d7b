package work

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/fleettest"
	"github.com/tierq/tierq/internal/memnet"
	"github.com/tierq/tierq/internal/network"
	"github.com/tierq/tierq/node/nodetest"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/queue/client/metrics"
)

// output is a buffer for several goroutines.
type output struct {
	mu   sync.Mutex
	text bytes.Buffer
}

func (o *output) Write(p []byte) (int, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.text.Write(p)
}

func (o *output) String() string {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.text.String()
}

// application is an HTTP server that can stop, and start again at its address.
type application struct {
	t      *testing.T
	addr   string
	handle func(w http.ResponseWriter, r *http.Request, body string)
	server *http.Server

	mu            sync.Mutex
	posts         map[string]int // by body
	running, peak int
}

func newApplication(t *testing.T, handle func(http.ResponseWriter, *http.Request, string)) *application {
	a := &application{t: t, addr: "127.0.0.1:0", handle: handle, posts: map[string]int{}}
	a.start()
	t.Cleanup(a.kill)
	return a
}

func succeed(http.ResponseWriter, *http.Request, string) {}

// obey takes a body for a time to work and then a status, such as "5s 500". Any other body succeeds at once.
func obey(w http.ResponseWriter, r *http.Request, body string) {
	text, status := "", http.StatusOK
	_, _ = fmt.Sscan(body, &text, &status)
	d, _ := time.ParseDuration(text)
	sleep(r.Context(), d)
	w.WriteHeader(status)
}

func (a *application) start() {
	listener, err := network.Listen(a.addr)
	require.NoError(a.t, err)
	a.addr, a.server = listener.Addr().String(), &http.Server{Handler: a}
	go a.server.Serve(listener)
}

func (a *application) kill() { _ = a.server.Close() }

func (a *application) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, _ := io.ReadAll(r.Body)
	a.mu.Lock()
	a.posts[string(body)]++
	a.running++
	a.peak = max(a.peak, a.running)
	a.mu.Unlock()
	defer func() {
		a.mu.Lock()
		defer a.mu.Unlock()
		a.running--
	}()
	a.handle(w, r, string(body))
}

// starts returns how often the application has got any of the bodies.
func (a *application) starts(bodies ...string) (n int) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, body := range bodies {
		n += a.posts[body]
	}
	return n
}

func (a *application) await(bodies ...string) {
	a.t.Helper()
	for _, body := range bodies {
		fleettest.Await(a.t, func() bool { return a.starts(body) > 0 }, "job %q", body)
	}
}

func (a *application) endpoint() *Endpoint {
	return endpointOf(a.t, EndpointOptions{URL: "http://" + a.addr + "/jobs"})
}

func endpointOf(t *testing.T, o EndpointOptions) *Endpoint {
	o.ContentType = "application/json"
	e, err := NewEndpoint(o)
	require.NoError(t, err)
	t.Cleanup(e.transport.CloseIdleConnections)
	return e
}

const lease = 10 * time.Second

// fixture has the queue q and its group g. The group allows one attempt, so each used attempt is a dead letter.
type fixture struct {
	*nodetest.Fleet
	t   *testing.T
	log output
}

func newFixture(t *testing.T) *fixture {
	return fixtureOn(t, nodetest.New(t), client.QueueSpec{}, client.GroupSpec{Lease: lease})
}

func fixtureOn(t *testing.T, fleet *nodetest.Fleet, q client.QueueSpec, g client.GroupSpec) *fixture {
	f := &fixture{Fleet: fleet, t: t}
	g.MaxAttempts = 1
	require.NoError(t, f.Client.EnsureQueue(t.Context(), "q", q))
	require.NoError(t, f.Client.EnsureGroup(t.Context(), "q", "g", g))
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("the runner's log:\n%.4000s", &f.log)
		}
	})
	return f
}

func (f *fixture) runner(target Target, concurrency int) Runner {
	return Runner{
		Queue: "q", Group: "g", Consumer: "runner", Target: target, Concurrency: concurrency, JobTimeout: time.Hour,
		Drain: 5 * time.Second, Log: slog.New(slog.NewTextHandler(&f.log, nil)), Metrics: metrics.New(),
	}
}

func (f *fixture) work(r Runner) (stop func()) {
	return f.Go(func(ctx context.Context) error { return r.Run(ctx, f.Client) })
}

func (f *fixture) send(bodies ...string) { f.sendWithKey("", bodies...) }

func (f *fixture) sendWithKey(key string, bodies ...string) {
	var messages []client.Message
	for _, body := range bodies {
		messages = append(messages, client.Message{Key: []byte(key), Body: []byte(body)})
	}
	_, err := f.Client.Publish(f.t.Context(), "q", messages...)
	require.NoError(f.t, err)
}

func numbered(prefix string, n int) (bodies []string) {
	for i := range n {
		bodies = append(bodies, fmt.Sprint(prefix, i))
	}
	return bodies
}

// dead returns the reasons of the dead letters.
func (f *fixture) dead() (reasons []string) {
	letters, _, err := f.Client.ListDeadLetters(f.t.Context(), "q", "g", 0, 100)
	require.NoError(f.t, err)
	for _, letter := range letters {
		reasons = append(reasons, letter.Reason)
	}
	return reasons
}

func (f *fixture) job(id string) *tierqv1.Job {
	res, err := f.Client.GetJob(f.t.Context(), id)
	require.NoError(f.t, err)
	return res.Job
}

func (f *fixture) leased() uint64 {
	consumers, err := f.Client.ListConsumers(f.t.Context(), "q", "g", false)
	require.NoError(f.t, err)
	return consumers.InFlight
}

// ready receives the jobs that another consumer can get now.
func (f *fixture) ready() (bodies []string) {
	ds, err := f.Client.Receive(f.t.Context(), "q", "g", client.ReceiveOptions{Max: 100, Wait: client.NoWait})
	require.NoError(f.t, err)
	for _, d := range ds {
		bodies = append(bodies, string(d.Body))
	}
	return bodies
}

// finished waits for the last job, and checks that no job has used an attempt.
func (f *fixture) finished() {
	f.t.Helper()
	f.WaitIdle("q", "g")
	require.Empty(f.t, f.dead())
}

// onFakeClock runs a test that relies on exact times.
func onFakeClock(t *testing.T, test func(*testing.T)) {
	fleettest.RunOnNet(t, func(t *testing.T, _ *memnet.Net) { test(t) })
}

func fileWith(t *testing.T, text string) string {
	path := filepath.Join(t.TempDir(), "file")
	require.NoError(t, os.WriteFile(path, []byte(text), 0o700))
	return path
}
