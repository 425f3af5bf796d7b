//go:build linux

package rig

import (
	"bytes"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

// Delay holds back every packet between one host and the rest of its LAN. It needs no netem, which some kernels lack:
// this process carries the packets between two TAP devices. TCP's handshakes and windows so see the delay too.
type Delay struct {
	oneWay atomic.Int64 // a time.Duration
}

// maxDelayed bounds the packets under way in one direction. Beyond it the kernel's queue fills, and drops packets.
const maxDelayed = 1 << 14

// Delay replaces the cable of a host that has not started yet. The round trip is 0 at first. Delay skips the test if
// the machine has no TAP devices.
func (l *LAN) Delay(h *Host) *Delay {
	l.t.Helper()
	ns, outer, inner := l.namespace(h.ID), l.cable(h.ID), l.cable(h.ID)+"i"
	l.ip("link", "del", outer)
	bridgeEnd, hostEnd := l.openTAP(outer), l.openTAP(inner)
	l.ip("link", "set", outer, "master", l.bridge(), "up")
	l.ip("link", "set", inner, "netns", ns)
	l.ip("-n", ns, "link", "set", inner, "name", "eth0")
	l.raiseInterface(h.ID)
	l.Heal()

	d := &Delay{}
	var running sync.WaitGroup
	running.Go(func() { d.carry(bridgeEnd, hostEnd) })
	running.Go(func() { d.carry(hostEnd, bridgeEnd) })
	l.stopDelays = append(l.stopDelays, func() {
		_, _ = bridgeEnd.Close(), hostEnd.Close()
		running.Wait()
	})
	return d
}

// SetRoundTrip gives each direction half of the round trip, for the packets that follow.
func (d *Delay) SetRoundTrip(roundTrip time.Duration) { d.oneWay.Store(int64(roundTrip / 2)) }

// openTAP makes a device that exists until its file is closed.
func (l *LAN) openTAP(name string) *os.File {
	l.t.Helper()
	fd, err := unix.Open("/dev/net/tun", unix.O_RDWR|unix.O_NONBLOCK|unix.O_CLOEXEC, 0)
	if err != nil {
		l.t.Skipf("needs TAP devices: open /dev/net/tun: %v", err)
	}
	request, err := unix.NewIfreq(name)
	require.NoError(l.t, err)
	request.SetUint16(unix.IFF_TAP | unix.IFF_NO_PI)
	require.NoError(l.t, unix.IoctlIfreq(fd, unix.TUNSETIFF, request), "make %s", name)
	return os.NewFile(uintptr(fd), name)
}

// carry passes packets on in their order, until from is closed.
func (d *Delay) carry(from, to *os.File) {
	type packet struct {
		bytes []byte
		due   time.Time
	}
	underWay := make(chan packet, maxDelayed)
	go func() {
		defer close(underWay)
		buffer := make([]byte, 1<<16)
		for {
			n, err := from.Read(buffer)
			if err != nil {
				return
			}
			underWay <- packet{bytes.Clone(buffer[:n]), time.Now().Add(time.Duration(d.oneWay.Load()))}
		}
	}()
	for p := range underWay {
		<-time.After(time.Until(p.due))
		_, _ = to.Write(p.bytes) // The packet is lost if the device is down.
	}
}
