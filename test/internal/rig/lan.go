//go:build linux

package rig

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// LAN gives each host of a fleet a network namespace and an address of its own. A bridge joins the namespaces and this
// process, so clients always reach every host.
//
// A cut makes one host look for another at a hardware address that nobody has. That works for one direction and all
// ports, is seen by neither side, and needs no packet filter.
type LAN struct {
	t      *testing.T
	number int // unique on this machine while the LAN exists; part of its names and addresses

	// stopDelays end with the LAN, not before: a failed fleet still asks its hosts for their stacks.
	stopDelays []func()
}

const (
	lanHosts       = 3
	maxLANs        = 250
	nobodysAddress = "02:00:00:00:00:ff"
)

// NewLAN makes a network for three hosts, which ends with the test. It skips the test if that is not permitted.
func NewLAN(t *testing.T) *LAN {
	t.Helper()
	if _, err := exec.LookPath("ip"); err != nil {
		t.Skip("needs network namespaces, and there is no ip command: install iproute2")
	}
	l := &LAN{t: t, number: reserveLAN(t)}
	l.remove() // A killed test may have left a LAN of this number behind.
	t.Cleanup(l.remove)
	if err := runTool("ip", "link", "add", l.bridge(), "type", "bridge"); err != nil {
		t.Skipf("needs network namespaces, and may not make a bridge: run it as root, with CAP_NET_ADMIN: %v", err)
	}
	l.ip("addr", "add", l.address(254)+"/24", "dev", l.bridge())
	l.ip("link", "set", l.bridge(), "up")
	for host := uint64(1); host <= lanHosts; host++ {
		l.join(host)
	}
	l.Heal()
	return l
}

// reserveLAN returns the lowest number that no running test has. The lock is an abstract socket, which the kernel
// releases when its process ends.
func reserveLAN(t *testing.T) int {
	t.Helper()
	var err error
	for number := range maxLANs {
		var lock net.Listener
		if lock, err = net.Listen("unix", fmt.Sprint("@tierq-lan-", number)); err == nil {
			t.Cleanup(func() { _ = lock.Close() })
			return number
		}
	}
	t.Fatalf("reserve a LAN: %v", err)
	return 0
}

func (l *LAN) bridge() string               { return fmt.Sprint("tqlan", l.number) }
func (l *LAN) cable(host uint64) string     { return fmt.Sprintf("tqlan%d-%d", l.number, host) }
func (l *LAN) namespace(host uint64) string { return fmt.Sprintf("tierq-lan-%d-%d", l.number, host) }
func (l *LAN) address(host uint64) string   { return fmt.Sprintf("10.214.%d.%d", l.number, host) }
func hardwareAddress(host uint64) string    { return fmt.Sprintf("02:00:00:00:00:%02x", host) }

// join makes a host's namespace and its cable to the bridge.
func (l *LAN) join(host uint64) {
	l.t.Helper()
	ns := l.namespace(host)
	if err := runTool("ip", "netns", "add", ns); err != nil {
		l.t.Skipf("needs network namespaces, and may not make one: run it as root, with CAP_SYS_ADMIN: %v", err)
	}
	l.ip("link", "add", l.cable(host), "type", "veth", "peer", "name", "eth0", "netns", ns)
	l.ip("link", "set", l.cable(host), "master", l.bridge(), "up")
	l.ip("-n", ns, "link", "set", "lo", "up")
	l.raiseInterface(host)
}

// raiseInterface gives the host's end of its cable its addresses, and turns it on.
func (l *LAN) raiseInterface(host uint64) {
	l.t.Helper()
	ns := l.namespace(host)
	l.ip("-n", ns, "link", "set", "eth0", "address", hardwareAddress(host))
	l.ip("-n", ns, "addr", "add", l.address(host)+"/24", "dev", "eth0")
	l.ip("-n", ns, "link", "set", "eth0", "up")
}

// remove removes the parts of the LAN that exist.
func (l *LAN) remove() {
	for _, stop := range l.stopDelays {
		stop()
	}
	for host := uint64(1); host <= lanHosts; host++ {
		_ = runTool("ip", "link", "del", l.cable(host))
		_ = runTool("ip", "netns", "del", l.namespace(host))
	}
	_ = runTool("ip", "link", "del", l.bridge())
}

// LayFleet writes the configuration of a fleet of three hosts on the LAN, and starts nothing. The hosts that are not
// full are witnesses.
func (l *LAN) LayFleet(full int) *Fleet {
	l.t.Helper()
	f := LayFleet(l.t, full, lanHosts-full)
	for _, h := range f.Hosts {
		for _, addr := range []*string{&h.Raft, &h.Peer, &h.API, &h.Admin} {
			*addr = strings.Replace(*addr, "127.0.0.1", l.address(h.ID), 1)
		}
		h.Within = []string{"ip", "netns", "exec", l.namespace(h.ID)}
	}
	for _, h := range f.Hosts {
		config := f.YAML(h) + "insecure: [api, raft, peer, admin]\n"
		require.NoError(l.t, os.WriteFile(h.Config, []byte(config), 0o600))
	}
	return f
}

// Cut silently drops all packets between two hosts, in both directions. Both still reach the third host.
func (l *LAN) Cut(a, b *Host) {
	l.t.Helper()
	l.CutOneWay(a, b)
	l.CutOneWay(b, a)
}

// CutOneWay silently drops the packets that one host sends to another.
func (l *LAN) CutOneWay(from, to *Host) {
	l.t.Helper()
	l.setNeighbour(from.ID, to.ID, nobodysAddress)
}

// Heal ends all cuts.
func (l *LAN) Heal() {
	l.t.Helper()
	for from := uint64(1); from <= lanHosts; from++ {
		for to := uint64(1); to <= lanHosts; to++ {
			if from != to {
				l.setNeighbour(from, to, hardwareAddress(to))
			}
		}
	}
}

func (l *LAN) setNeighbour(host, other uint64, hardware string) {
	l.t.Helper()
	l.ip("-n", l.namespace(host), "neigh", "replace", l.address(other), "lladdr", hardware, "dev", "eth0",
		"nud", "permanent")
}

func (l *LAN) ip(args ...string) {
	l.t.Helper()
	require.NoError(l.t, runTool("ip", args...))
}

// runTool runs a program of the system. An error has the command and its output.
func runTool(name string, args ...string) error {
	cmd := exec.Command(name, args...)
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w: %s", cmd, err, strings.TrimSpace(string(out)))
	}
	return nil
}
