//go:build linux && clients

package clients

import (
	"fmt"
	"log"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/host/freeport"
)

// tierq is the path of the program under test.
var tierq string

func TestMain(m *testing.M) {
	dir, err := os.MkdirTemp("", "tierq-bin-")
	if err != nil {
		log.Fatal(err)
	}
	defer os.RemoveAll(dir)
	tierq = filepath.Join(dir, "tierq")
	build := exec.Command("go", "build", "-ldflags=-s -w", "-o", tierq, "../../cmd/tierq")
	if out, err := build.CombinedOutput(); err != nil {
		log.Panicf("build the program: %v\n%s", err, out)
	}
	m.Run()
}

// fleet is three full hosts, which end with their test.
type fleet struct {
	place
	hosts []*host
}

type host struct {
	name, api, admin string
	cmd              *exec.Cmd
}

const (
	withoutTokens = ""
	withTokens    = "auth: {required: true, operator_token_file: operator.token}\n"
)

// newFleet starts a fleet whose hosts have these keys of the configuration, and waits until all hosts are ready.
func newFleet(t *testing.T, keys string) *fleet {
	f := &fleet{place: newPlace(t)}
	f.run(t, tierq, "token", "generate", "--file", "operator.token")
	keys += "hosts:\n"
	for id := 1; id <= 3; id++ {
		h := &host{name: fmt.Sprint("host-", id), api: freeport.For(t), admin: freeport.For(t)}
		keys += fmt.Sprintf("  - {id: %d, role: full, domain: %s, api: %s, raft: %s, peer: %s}\n",
			id, h.name, h.api, freeport.For(t), freeport.For(t))
		f.hosts = append(f.hosts, h)
	}
	for i, h := range f.hosts {
		config := fmt.Sprintf("host: %d\ndata: %s\nadmin: %s\n%s", i+1, h.name, h.admin, keys)
		require.NoError(t, os.WriteFile(filepath.Join(f.dir, h.name+".yaml"), []byte(config), 0o600))
		f.start(t, h)
	}
	for _, h := range f.hosts {
		h.awaitReady(t)
	}
	return f
}

func (f *fleet) start(t *testing.T, h *host) {
	cmd := f.command(t, tierq, "serve", "--config", h.name+".yaml")
	t.Cleanup(func() {
		if cmd.ProcessState != nil {
			signal := cmd.ProcessState.Sys().(syscall.WaitStatus).Signal()
			assert.Equal(t, syscall.SIGKILL, signal, "%s has ended by itself: %v", h.name, cmd.ProcessState)
		}
	})
	launch(t, h.name, cmd)
	h.cmd = cmd
}

// kill is kill -9, and returns when the process is gone.
func (h *host) kill(t *testing.T) {
	require.NoError(t, h.cmd.Process.Kill())
	_ = h.cmd.Wait()
}

func (h *host) awaitReady(t *testing.T) {
	eventually(t, h.name+" is ready", func() bool {
		return answersOK("http://"+h.admin+"/readyz") && answersOK("http://"+h.api+"/health")
	})
}

// web uses no proxy.
var web = &http.Client{Timeout: stepWithin, Transport: &http.Transport{DisableKeepAlives: true}}

func answersOK(url string) bool {
	res, err := web.Get(url)
	if err != nil {
		return false
	}
	defer res.Body.Close()
	return res.StatusCode == http.StatusOK
}

// tenantPlace creates a tenant with a token for SQS, and returns a place that has the token's credentials. The
// commands go to the host that the programs will ask.
func (f *fleet) tenantPlace(t *testing.T, tenant string, h *host) place {
	operator := []string{tierq, "--addr", h.api, "--token-file", "operator.token", "--timeout", stepWithin.String()}
	f.run(t, append(operator, "tenant", "put", tenant)...)
	f.run(t, append(operator, "token", "create", tenant, "--role", "admin", "--sqs", "--file", tenant)...)
	return sdkPlace(t, h.api, filepath.Join(f.dir, tenant+".aws"))
}
