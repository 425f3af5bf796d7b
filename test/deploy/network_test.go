//go:build linux && deploy

package deploy

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

// network is a bridge with namespaces on it. The test's own namespace has an address on every bridge, but no network
// has a route to another.
type network struct {
	t        *testing.T
	number   int32
	joined   int
	names    map[string]string // addresses by name
	etcHosts string            // the /etc/hosts of all members
}

var networks atomic.Int32

func newNetwork(t *testing.T) *network {
	n := &network{t: t, number: networks.Add(1), names: map[string]string{}}
	n.etcHosts = filepath.Join(t.TempDir(), "hosts")
	run(t, "ip", "link", "add", "name", n.bridge(), "type", "bridge")
	run(t, "ip", "addr", "add", n.gateway()+"/24", "dev", n.bridge())
	run(t, "ip", "link", "set", n.bridge(), "up")
	n.name("localhost", "127.0.0.1")
	return n
}

func (n *network) bridge() string  { return fmt.Sprint("net", n.number) }
func (n *network) gateway() string { return fmt.Sprintf("10.0.%d.254", n.number) }

// name makes a name resolve to an address. An empty address takes the name away.
func (n *network) name(name, address string) {
	if n.names[name] = address; address == "" {
		delete(n.names, name)
	}
	var text strings.Builder
	for _, name := range slices.Sorted(maps.Keys(n.names)) {
		fmt.Fprintln(&text, n.names[name], name)
	}
	writeFile(n.t, n.etcHosts, text.String())
}

// namespace is one member of a network.
type namespace struct {
	network       *network
	name, address string
}

// join makes a namespace with an address that nobody had before.
func (n *network) join() namespace {
	n.joined++
	ns := namespace{n, fmt.Sprintf("ns%d-%d", n.number, n.joined), fmt.Sprintf("10.0.%d.%d", n.number, n.joined)}
	run(n.t, "ip", "netns", "add", ns.name)
	run(n.t, "ip", "link", "add", "name", ns.name, "type", "veth", "peer", "name", "eth0", "netns", ns.name)
	run(n.t, "ip", "link", "set", ns.name, "master", n.bridge(), "up")
	run(n.t, "ip", "-n", ns.name, "addr", "add", ns.address+"/24", "dev", "eth0")
	run(n.t, "ip", "-n", ns.name, "link", "set", "eth0", "up")
	run(n.t, "ip", "-n", ns.name, "link", "set", "lo", "up")
	return ns
}

// unplug makes the namespace's address silent.
func (ns namespace) unplug() { run(ns.network.t, "ip", "link", "del", ns.name) }

// within runs f on a thread in the namespace. Sockets and processes that f makes stay there.
func (ns namespace) within(f func() error) error {
	done := make(chan error)
	go func() {
		runtime.LockOSThread() // never unlocked, so the thread ends with the goroutine
		file, err := os.Open(filepath.Join("/run/netns", ns.name))
		if err == nil {
			err = errors.Join(unix.Setns(int(file.Fd()), unix.CLONE_NEWNET), file.Close())
		}
		if err == nil {
			err = f()
		}
		done <- err
	}()
	return <-done
}

// mapPort opens a port on the network's gateway, as a container engine or a Service does, and returns its address. Each
// connection goes to the first of the targets that accepts it.
func (n *network) mapPort(port string, targets func() []string) string {
	l, err := net.Listen("tcp", net.JoinHostPort(n.gateway(), port))
	require.NoError(n.t, err)
	var copies sync.WaitGroup
	copies.Go(func() {
		for in, err := l.Accept(); err == nil; in, err = l.Accept() {
			copies.Go(func() { n.forward(in, targets()) })
		}
	})
	n.t.Cleanup(func() {
		require.NoError(n.t, l.Close())
		copies.Wait()
	})
	return l.Addr().String()
}

func (n *network) forward(in net.Conn, targets []string) {
	defer in.Close()
	for _, target := range targets {
		out, err := net.DialTimeout("tcp", target, 5*time.Second)
		if err != nil {
			continue
		}
		defer out.Close()
		ended := make(chan struct{}, 2)
		go func() { _, _ = io.Copy(out, in); ended <- struct{}{} }()
		go func() { _, _ = io.Copy(in, out); ended <- struct{}{} }()
		select {
		case <-ended:
		case <-n.t.Context().Done():
		}
		return
	}
}

// to is the targets of a port that always leads to one address.
func to(host, port string) func() []string {
	return func() []string { return []string{net.JoinHostPort(host, port)} }
}
