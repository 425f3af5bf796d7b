//go:build linux && examples

package examples

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/host/freeport"
	"github.com/tierq/tierq/test/internal/rig"
)

// customers is how many requests an application gets at once.
const customers = 4

// webApp is a copy of one application of docs/examples/apps, which runs as its Procfile says.
type webApp struct {
	t               *testing.T
	fleet           *rig.Fleet
	name, dir, addr string
	db              database
	procfile        map[string]string
	env             []string
	running         []program

	orders   int // with the ids 1 to orders
	ordering sync.WaitGroup
	repeated atomic.Int64 // the requests that had to be sent again
}

// installPython installs the wheel into a folder, and returns the setting that makes it importable.
func installPython(t *testing.T) (env string) {
	require.NotEmpty(t, *packagesDir, "run `make apps`")
	dir := t.TempDir()
	shell(t, dir, `python -m pip install -q --no-index --target . "$FROM"/*.whl`, "FROM="+*packagesDir)
	return "PYTHONPATH=" + dir
}

// installNode installs the dependencies of a project, and the tarball beside them.
func installNode(t *testing.T, dir string) {
	shell(t, dir, `npm ci --ignore-scripts --no-audit --no-fund --prefer-offline
		npm install --no-save --no-audit --no-fund --prefer-offline "$FROM"/*.tgz`, "FROM="+*packagesDir)
}

func newWebApp(t *testing.T, f *rig.Fleet, server database, name, pythonPath string) *webApp {
	a := &webApp{t: t, fleet: f, name: name, dir: t.TempDir(), addr: freeport.For(t), db: server.create(name)}
	shell(t, filepath.Join(examplesDir, "apps", name),
		`git ls-files -z --cached --others --exclude-standard | xargs -0 cp --parents -t "$TO"`, "TO="+a.dir)
	if _, err := os.Stat(filepath.Join(a.dir, "package.json")); err == nil {
		installNode(t, a.dir)
	}
	text, err := os.ReadFile(filepath.Join(a.dir, "Procfile"))
	require.NoError(t, err)
	a.procfile = map[string]string{}
	for line := range strings.Lines(string(text)) {
		process, command, _ := strings.Cut(strings.TrimSpace(line), ": ")
		a.procfile[process] = command
	}
	_, port, _ := net.SplitHostPort(a.addr)
	a.env = []string{"PORT=" + port, "DATABASE_URL=" + a.db.url(), pythonPath}
	t.Cleanup(a.ordering.Wait)
	return a
}

// run starts one line of the Procfile. The program's log gets stdout too, to which Fastify's logger writes.
func (a *webApp) run(process string) program {
	cmd := exec.Command("sh", "-c", "exec "+a.procfile[process]+" >&2")
	cmd.Dir = a.dir
	return startProgram(a.t, a.fleet, cmd, new(transcript), a.env...)
}

// embedsWorker reports whether the jobs run in the web server.
func (a *webApp) embedsWorker() bool { return a.procfile["worker"] == "" }

func (a *webApp) start() {
	if a.running = []program{a.run("web")}; !a.embedsWorker() {
		a.running = append(a.running, a.run("worker"))
	}
}

func (a *webApp) signalStop() {
	for _, p := range a.running {
		require.NoError(a.t, p.Signal(syscall.SIGTERM))
	}
}

// awaitStop accepts an end by SIGTERM, because uvicorn raises the signal again after its graceful shutdown.
func (a *webApp) awaitStop() {
	for _, p := range a.running {
		state, err := p.WaitWithin(exampleWithin)
		require.NoError(a.t, err, a.name)
		reraised := strings.HasPrefix(a.procfile["web"], "uvicorn") &&
			state.Sys().(syscall.WaitStatus).Signal() == syscall.SIGTERM
		require.True(a.t, state.Success() || reraised, "%s: %s", a.name, state)
	}
}

// request returns an error unless the answer has the status.
func (a *webApp) request(method, path, body string, status int) error {
	ctx, cancel := context.WithTimeout(a.t.Context(), exampleWithin)
	defer cancel()
	r, err := http.NewRequestWithContext(ctx, method, "http://"+a.addr+path, strings.NewReader(body))
	if err != nil {
		return err
	}
	r.Header.Set("Content-Type", "application/json")
	resp, err := webClient.Do(r)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if text, _ := io.ReadAll(resp.Body); resp.StatusCode != status {
		return fmt.Errorf("%s: %.300s", resp.Status, text)
	}
	return nil
}

var webClient = &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: customers, IdleConnTimeout: time.Second}}

func (a *webApp) awaitHealth(status int) {
	a.t.Helper()
	rig.Eventually(a.t, exampleWithin, fmt.Sprint(a.name, " answers /healthz with ", status), func() error {
		return a.request(http.MethodGet, "/healthz", "", status)
	})
}

// amountOf makes each tenth order one that the job rejects.
func amountOf(id int) int {
	if id%10 == 0 {
		return -id
	}
	return 100 + id
}

// order begins to place n further orders, and repeats each request until it is accepted.
func (a *webApp) order(n int) {
	ids := make(chan int, n)
	for range n {
		a.orders++
		ids <- a.orders
	}
	close(ids)
	for range customers {
		a.ordering.Go(func() {
			for id := range ids {
				if !assert.NoError(a.t, a.place(id), "order %d of %s", id, a.name) {
					return
				}
			}
		})
	}
}

func (a *webApp) place(id int) error {
	body, tries := fmt.Sprintf(`{"id": %d, "amount": %d}`, id, amountOf(id)), 0
	return rig.Poll(exampleWithin, func() error {
		if tries++; tries == 2 {
			a.repeated.Add(1)
		}
		if a.t.Context().Err() != nil { // The test has failed for another reason.
			return nil
		}
		return a.request(http.MethodPost, "/orders", body, http.StatusAccepted)
	})
}
