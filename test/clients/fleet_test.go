//go:build linux && clients

package clients

import (
	"net/http"
	"path/filepath"
	"testing"

	"github.com/tierq/tierq/test/internal/rig"
)

func TestMain(m *testing.M) { rig.Run(m, 16) }

// fleet is three full hosts, and the place of their operator.
type fleet struct {
	*rig.Fleet
	operator place
}

const (
	withoutTokens = ""
	withTokens    = "auth: {required: true, operator_token_file: operator.token}\n"
)

// newFleet starts a fleet whose hosts have these keys of the configuration, and waits until all hosts are ready.
func newFleet(t *testing.T, keys string) *fleet {
	f := &fleet{Fleet: rig.LayFleet(t, 3, 0), operator: newPlace(t)}
	f.operator.dir = f.Dir
	f.operator.run(t, rig.Program(t), "token", "generate", "--file", "operator.token")
	for _, h := range f.Hosts {
		h.Within = append([]string{"env", "-i"}, f.operator.env...)
		h.Configure(keys)
		h.Start()
	}
	for _, h := range f.Hosts {
		awaitHealthy(t, h)
	}
	return f
}

// awaitHealthy waits until a host is ready, and tells a balancer so.
func awaitHealthy(t *testing.T, h *rig.Host) {
	h.AwaitReady()
	eventually(t, h.API+" is healthy", func() bool { return answersOK("http://" + h.API + "/health") })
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
func (f *fleet) tenantPlace(t *testing.T, tenant string, h *rig.Host) place {
	tierq := []string{
		rig.Program(t), "--addr", h.API, "--token-file", "operator.token", "--timeout", stepWithin.String(),
	}
	f.operator.run(t, append(tierq, "tenant", "put", tenant)...)
	f.operator.run(t, append(tierq, "token", "create", tenant, "--role", "admin", "--sqs", "--file", tenant)...)
	return sdkPlace(t, h.API, filepath.Join(f.Dir, tenant+".aws"))
}
