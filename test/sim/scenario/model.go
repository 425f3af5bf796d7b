//go:build sim && linux && amd64

package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net/http"
	"time"

	"github.com/tierq/tierq/internal/usermodel"
	"github.com/tierq/tierq/internal/usermodel/commands"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/test/sim/internal/machine"
)

// model runs an episode of the users' model, whose restart is a power loss. The model needs the outcome of each call,
// so it gets no fault during a call.
func model(r *run) {
	s := r.anySettings("FFW", "FFF")
	s.config.AntiEntropy.Interval = 0
	u, backups := newUsers(newFleet(r, s)), 0
	f := &modelFleet{users: u, Commands: commands.Commands{APIs: u.apiAddresses(), NewDir: func() string {
		backups++
		return fmt.Sprint("/backup-", backups)
	}}}
	u.open()
	u.must(u.client.PutTenant(context.Background(), &tierqv1.Tenant{Name: modelTenant}), "make a tenant")
	counts, err := usermodel.Episode(context.Background(), f, r.seed)
	u.must(err, "safety: the users' model")
	r.say("users", "%v", counts)
	r.outcome.Counts["total: stories of the users' model"] = counts.Stories
	for _, name := range f.namesakes {
		if len(u.browse(name, &queue{name: name})) > 0 {
			r.fail("G10: the default tenant's %s has messages", name)
		}
	}
	u.awaitPlacement()
}

const modelTenant = "model"

// modelFleet implements usermodel.Fleet.
type modelFleet struct {
	*users
	commands.Commands
	namesakes []string
}

// tenantTransport names a tenant in each request.
type tenantTransport struct {
	next   http.RoundTripper
	tenant string
}

func (t tenantTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	r = r.Clone(r.Context())
	r.Header.Set("Tierq-Tenant", t.tenant)
	return t.next.RoundTrip(r)
}

func (f *modelFleet) Client(next http.RoundTripper) *http.Client {
	return &http.Client{Transport: tenantTransport{next, modelTenant}}
}

func (f *modelFleet) Metered(tenant string, maxBytes int) func(http.RoundTripper) *http.Client {
	err := f.client.PutTenant(context.Background(), &tierqv1.Tenant{Name: tenant, MaxBytes: uint64(maxBytes)})
	f.must(err, "make a tenant")
	time.Sleep(sec) // for all hosts to hear of it
	return func(next http.RoundTripper) *http.Client {
		return &http.Client{Transport: tenantTransport{next, tenant}}
	}
}

// Namesake makes a few namesakes only, because each costs as much CPU as a story's queue.
func (f *modelFleet) Namesake(name string) {
	if len(f.namesakes) < 4 {
		f.must(f.client.EnsureQueue(context.Background(), name, client.QueueSpec{}), "create a namesake")
		f.namesakes = append(f.namesakes, name)
	}
}

func (f *modelFleet) Now() time.Time { return time.Now().Round(0) }

func (f *modelFleet) Advance(d time.Duration) {
	f.awaitReady(f.hosts...)
	f.say("fault", "all machines are suspended for %v", d)
	machine.Current().Suspend(d)
	for _, h := range f.hosts {
		h.Suspend(d)
	}
}

func (f *modelFleet) Restart(*rand.Rand) {
	h := pick(f.run, f.hosts...)
	f.inAnySync(h, func() { f.powerOff(pick(f.run, f.hosts, f.someHostsWith(h))...) })
	f.open()
}

func (f *modelFleet) Logf(format string, args ...any) { f.say("users", format, args...) }
