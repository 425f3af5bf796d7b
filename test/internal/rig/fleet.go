//go:build linux

package rig

import (
	"context"
	"fmt"
	"hash/crc32"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"

	"github.com/tierq/tierq/queue/certs"
	"github.com/tierq/tierq/queue/client"
)

// Fleet is a set of host processes of one test. All of them end with the test.
type Fleet struct {
	T     *testing.T
	Dir   string
	Hosts []*Host
	tls   *certs.Store // of clients, where the API speaks TLS

	Tenant string // of its clients; empty: the default one

	clients *atomic.Uint64 // how many were made
	mounts  []mount
}

// mount is a file system that holds a host's data. The fleet removes it, because that must wait until the host has
// ended: a host that loses its directory panics at its next flush.
type mount struct {
	thaw    func() // lets a host that waits for the file system be killed
	unmount func()
}

// NewFleet starts full hosts and witnesses and waits until all are ready.
func NewFleet(t *testing.T, full, witnesses int) *Fleet {
	t.Helper()
	f := LayFleet(t, full, witnesses)
	f.StartAll()
	return f
}

// StartConfigured starts a fleet whose hosts have further lines in their configuration.
func StartConfigured(t *testing.T, full int, lines string) *Fleet {
	f := LayFleet(t, full, 3-full)
	for _, h := range f.Hosts {
		h.Configure(lines)
		h.Start()
	}
	f.AwaitReady()
	return f
}

// LayFleet writes the configuration of a fleet and starts nothing.
func LayFleet(t *testing.T, full, witnesses int) *Fleet {
	t.Helper()
	dir, err := os.MkdirTemp("", "tierq-fleet-")
	if err != nil {
		t.Fatal(err)
	}
	f := &Fleet{clients: new(atomic.Uint64), T: t, Dir: dir}
	t.Cleanup(f.clean)
	for i := range full + witnesses {
		role := "full"
		if i >= full {
			role = "witness"
		}
		f.LayHost(role)
	}
	for _, h := range f.Hosts {
		if err := os.WriteFile(h.Config, []byte(f.YAML(h)), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return f
}

// LayHost gives the fleet a place for one more host, without a configuration file.
func (f *Fleet) LayHost(role string) *Host {
	f.T.Helper()
	place, err := NewPlace(f.Dir, uint64(len(f.Hosts)+1), role)
	if err != nil {
		f.T.Fatal(err)
	}
	h := &Host{Place: place, Fleet: f}
	f.Hosts = append(f.Hosts, h)
	return h
}

// YAML returns a host's configuration file, which lists all hosts of the fleet.
func (f *Fleet) YAML(h *Host) string {
	var places []Place
	for _, o := range f.Hosts {
		places = append(places, o.Place)
	}
	if Flags.Cooling {
		return coolsAtOnce + h.Place.YAML(Flags.Log, places)
	}
	return h.Place.YAML(Flags.Log, places)
}

// clean ends the processes, and on failure prints the ends of their logs and keeps them.
func (f *Fleet) clean() {
	for _, h := range f.Hosts {
		if f.T.Failed() && h.Running() {
			h.keepStacks()
		}
	}
	for _, m := range f.mounts {
		m.thaw()
	}
	for _, h := range f.Hosts {
		h.Kill()
	}
	for _, m := range f.mounts {
		m.unmount()
	}
	for _, h := range f.Hosts {
		if line := h.Panicked(); line != "" {
			f.T.Errorf("host %d panicked: %s", h.ID, line)
		}
	}
	if f.T.Failed() {
		for _, h := range f.Hosts {
			f.T.Logf("host %d, the end of %s:\n%s", h.ID, h.Log, Tail(h.Log, 25))
		}
		f.T.Logf("data and logs are kept in %s", f.Dir)
		return
	}
	if Flags.Keep {
		f.T.Logf("data and logs are kept in %s", f.Dir)
		return
	}
	_ = os.RemoveAll(f.Dir)
}

// StartAll starts every host and waits until all are ready.
func (f *Fleet) StartAll() {
	f.T.Helper()
	for _, h := range f.Hosts {
		h.Start()
	}
	f.AwaitReady()
}

// AwaitReady waits until all hosts are ready.
func (f *Fleet) AwaitReady() {
	f.T.Helper()
	for _, h := range f.Hosts {
		h.AwaitReady()
	}
}

// Host returns the host with this id.
func (f *Fleet) Host(id uint64) *Host {
	f.T.Helper()
	if id < 1 || int(id) > len(f.Hosts) {
		f.T.Fatalf("there is no host %d", id)
	}
	return f.Hosts[id-1]
}

// Full lists the full hosts of the fleet.
func (f *Fleet) Full() []*Host {
	var out []*Host
	for _, h := range f.Hosts {
		if h.Role == "full" && !h.Gone {
			out = append(out, h)
		}
	}
	return out
}

// Other returns a full host other than the given one.
func (f *Fleet) Other(not *Host) *Host {
	f.T.Helper()
	for _, h := range f.Full() {
		if h != not {
			return h
		}
	}
	f.T.Fatal("there is no other full host")
	return nil
}

// Addrs returns the API addresses of the full hosts.
func (f *Fleet) Addrs() []string {
	var out []string
	for _, h := range f.Full() {
		out = append(out, h.API)
	}
	return out
}

// Client returns a client of the whole fleet that ends with the test; o may leave the addresses out.
func (f *Fleet) Client(o client.Options) *client.Client {
	f.T.Helper()
	if o.Addrs == nil {
		o.Addrs = f.Addrs()
	}
	if o.Logger == nil {
		o.Logger = f.clientLog()
	}
	if o.Tenant == "" {
		o.Tenant = f.Tenant
	}
	if o.TLS == nil {
		o.TLS = f.tls
	}
	// Clients take turns between lean connections and HTTP/2. Which comes first differs by test and seed.
	turn := uint64(crc32.ChecksumIEEE([]byte(f.T.Name()))) + Flags.Seed + f.clients.Add(1)
	o.NoUpgrade = o.NoUpgrade || turn%2 == 0
	c, err := client.New(o)
	if err != nil {
		f.T.Fatal(err)
	}
	f.T.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		defer cancel()
		_ = c.Close(ctx)
	})
	return c
}

// clientLog collects what all clients of this fleet say.
func (f *Fleet) clientLog() *zap.Logger {
	f.T.Helper()
	out, err := os.OpenFile(filepath.Join(f.Dir, "clients.log"), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		f.T.Fatal(err)
	}
	f.T.Cleanup(func() { _ = out.Close() })
	enc := zap.NewProductionEncoderConfig()
	enc.EncodeTime = zapcore.RFC3339NanoTimeEncoder
	return zap.New(zapcore.NewCore(zapcore.NewJSONEncoder(enc), out, zap.DebugLevel))
}

// KillAndStart kills the given hosts, starts them again, and waits until all hosts answer.
func (f *Fleet) KillAndStart(hosts []*Host) {
	for _, h := range hosts {
		h.Kill()
	}
	for _, h := range hosts {
		h.Start()
	}
	f.AwaitServing()
}

// AwaitServing waits until all hosts answer. A host is ready only later, when it has caught up.
func (f *Fleet) AwaitServing() {
	for _, h := range f.Hosts {
		Eventually(f.T, ReadyWithin, fmt.Sprintf("host %d answers", h.ID), func() error {
			if err := h.Ready(); err != nil && !strings.Contains(err.Error(), "has not caught up") {
				return err
			}
			return nil
		})
	}
}

// Witness returns the fleet's first witness that has not left.
func (f *Fleet) Witness() *Host {
	for _, h := range f.Hosts {
		if h.Role == "witness" && !h.Gone {
			return h
		}
	}
	f.T.Fatal("there is no witness")
	return nil
}
