//go:build linux

package drill

import (
	"fmt"
	"net"
	"net/http"
	"strings"
	"time"

	"connectrpc.com/connect"
	"github.com/stretchr/testify/require"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/api/tierq/v1/tierqv1connect"
	"github.com/tierq/tierq/test/internal/rig"
)

// namedEverywhere demands that the doctor fails and names a cause, at each full host and with all addresses. The
// console must name it too.
func (d *drilling) namedEverywhere(cause string) {
	d.t.Helper()
	for _, addr := range append(d.f.Addrs(), strings.Join(d.f.Addrs(), ",")) {
		began := time.Now()
		r := d.shell("tierq doctor --view causes --addr " + addr)
		d.say("the doctor at %s answers after %v:\n%s", addr, time.Since(began).Round(time.Millisecond), r.Stdout)
		require.Equal(d.t, rig.ExitRefused, r.Exit, r.Stderr)
		require.Contains(d.t, r.Stdout, cause)
		require.NotRegexp(d.t, `(?i)\bsilent|\bstart (it|the|a)\b`, r.Stdout, "every host runs")
	}
	for _, h := range d.f.Full() {
		monitor := tierqv1connect.NewMonitorServiceClient(http.DefaultClient, "http://"+h.API)
		o, err := monitor.Overview(d.t.Context(), connect.NewRequest(&tierqv1.OverviewRequest{}))
		require.NoError(d.t, err)
		require.Contains(d.t, fmt.Sprint(o.Msg.Cards), cause, "the console at host %d", h.ID)
	}
}

// drillHangingDisk is RB-23: a backup has left the file system of the home's host frozen.
func drillHangingDisk(d *drilling) {
	f := rig.LayFleet(d.t, 2, 1)
	sick := f.Host(1)
	disk := sick.MountDisk()
	f.StartAll()
	d.use(f)
	l := d.load("rb-23", nil)
	require.Zero(d.t, d.shell("tierq group move $QUEUE $GROUP 1").Exit)
	d.at(sick)
	d.set("MOUNT", sick.Dir)
	disk.Hang()
	for _, h := range f.Hosts {
		d.awaitMetric(h, `tierq_host_state{cause="disk",host="1",role="full",state="stalled"} 1`)
	}
	d.awaitMetric(f.Host(2), `tierq_host_reachable{host="1",port="raft",role="full"} 1`) // No link is to blame.
	d.do("look")
	d.namedEverywhere("disk of host 1")
	l.goesOn()
	d.do("thaw")
	d.do("over")
	l.finish()
}

// drillCutLink is RB-24: a route on host 1 drops all packets for host 2.
func drillCutLink(d *drilling) {
	f := rig.NewLAN(d.t).LayFleet(2)
	f.StartAll()
	d.use(f)
	l := d.load("rb-24", nil)
	other, _, err := net.SplitHostPort(f.Host(2).Raft)
	require.NoError(d.t, err)
	d.set("OTHER_IP", other)
	onFirstHost := func(do func()) {
		d.within = f.Host(1).Within
		require.NotEmpty(d.t, d.within, "the routes of this machine must stay as they are")
		defer func() { d.within = nil }()
		do()
	}
	onFirstHost(func() { require.Zero(d.t, d.shell("ip route add blackhole $OTHER_IP").Exit) })
	for _, h := range f.Hosts {
		d.awaitMetric(h, `tierq_link_state{host="1",other="2",state="cut"} 1`)
	}
	d.awaitMetric(f.Host(2), `tierq_host_reachable{host="1",port="peer",role="full"} 0`) // A relay hides no cut.
	d.do("look")
	d.namedEverywhere("hosts 1 and 2 do not reach each other; host 3 hears both")
	l.goesOn()
	onFirstHost(func() { d.do("route") })
	d.do("over")
	l.finish()
}

// looksAtSickHosts runs the advice on sick hosts and bad links.
func (a *advising) looksAtSickHosts() {
	first := func(change func(*tierqv1.Host)) func(*examined) {
		return func(r *examined) { r.g.HomeHost = 1; change(r.status.Hosts[0]) }
	}
	sick := func(health, cause string) func(*examined) {
		return first(func(h *tierqv1.Host) { h.Health, h.HealthCause = health, cause })
	}
	for _, l := range []stagedLook{
		{"diskStalled: status, homeStalled: leader get", sick("stalled", "disk")},
		{"engineStalled: status", sick("stalled", "engine")},
		{"diskSlow: status", sick("slow", "disk")},
		{"hostFar: status", sick("slow", "links")},
		{"hostUnjoined: status", func(r *examined) { r.status.UnjoinedHosts = []uint64{4} }},
		{"hostUnheard: host list", first(func(h *tierqv1.Host) { h.Alive = false })},
		{"linkSlow: host list", first(func(h *tierqv1.Host) { h.RaftSlowWith = []uint64{2} })},
		{"hostCutOff: host list", first(func(h *tierqv1.Host) { h.RaftCutFrom = []uint64{2, 3} })},
		{"hostsCutApart: host list", first(func(h *tierqv1.Host) { h.RaftCutFrom = []uint64{2} })},
		{"peerPortRelayed: host list", first(func(h *tierqv1.Host) {
			h.PeerRelays = []*tierqv1.PeerRelay{{FromHost: 2, ViaHost: 3}}
		})},
	} {
		a.looksAtStaged(l)
	}
}

// adviseOnAStalledServer hangs the disk of a single server, which can forward no call.
func adviseOnAStalledServer(a *advising) {
	f := rig.LayFleet(a.t, 1, 0)
	h := f.Host(1)
	disk := h.MountDisk()
	h.Flags = []string{"--single", "--data", h.Dir, "--api", h.API, "--admin", h.Admin}
	h.Restart()
	a.start(f)
	a.blind = true
	disk.Hang()
	refusal := a.until("tierq group create $Q late --timeout 2s", "disk or engine is stalled")
	require.Contains(a.t, a.looks(refusal, "stalledRefusal: doctor"), "disk of host 1")
	disk.Thaw()
	a.cured("health")
}
