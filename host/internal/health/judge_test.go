package health

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/datadriven"
	"github.com/stretchr/testify/require"
)

// A scenario file describes a fleet, line by line, and `run` lets time pass and prints each change of the verdict:
//
//	fleet shape=FFW                     a letter for each host: F is full, W a witness
//	disk host=N write=D [busy=D]        each write takes D. With busy, the disk is quick for that time after each write
//	disk host=N hangs | mended
//	engine host=N hangs | mended
//	down host=N, up host=N
//	cut a=N b=N [port=P] [one-way] [relay=N]
//	delay a=N b=N trip=D
//	loss from=N to=N
//	mend                                all links
//	run for=D
//
// Every running host has a Judge. A line names the judging hosts unless all agree. Run with -rewrite after a change of
// the rules, and read the diff.
func TestScenarios(t *testing.T) {
	datadriven.Walk(t, "testdata", func(t *testing.T, path string) {
		var f *fleet
		datadriven.RunTest(t, path, func(t *testing.T, d *datadriven.TestData) string {
			if d.Cmd == "fleet" {
				f = newFleet(arg[string](t, d, "shape"))
				return f.run(10 * time.Second)
			}
			if d.Cmd == "run" {
				return cmp.Or(f.run(arg[time.Duration](t, d, "for")), "no change")
			}
			f.change(t, d)
			return ""
		})
	})
}

func arg[T any](t *testing.T, d *datadriven.TestData, key string) (value T) {
	d.MaybeScanArgs(t, key, &value)
	return value
}

const silence, tick = time.Second, 100 * time.Millisecond

type fleet struct {
	now   time.Duration
	hosts []*host
	cut   map[Link]time.Duration // since when
	relay map[Link]uint64
	trips map[Link]time.Duration
	lossy map[uint64][]uint64
}

type host struct {
	id      uint64
	witness bool
	down    bool
	downAt  time.Duration

	write, quick time.Duration
	writeBegan   time.Duration // may lie ahead
	engineHung   time.Duration // since when; 0: it runs
	meter        Meter

	judge Judge
	told  string
}

func newFleet(shape string) *fleet {
	f := &fleet{cut: map[Link]time.Duration{}, relay: map[Link]uint64{}, trips: map[Link]time.Duration{}}
	f.lossy = map[uint64][]uint64{}
	for i, role := range shape {
		id := uint64(i + 1)
		f.hosts = append(f.hosts, &host{id: id, witness: role == 'W', judge: Judge{Self: id, Silence: silence}})
	}
	return f
}

func (f *fleet) change(t *testing.T, d *datadriven.TestData) {
	var h *host
	if id := arg[uint64](t, d, "host"); id != 0 {
		h = f.hosts[id-1]
	}
	a, b := arg[uint64](t, d, "a"), arg[uint64](t, d, "b")
	switch d.Cmd {
	case "disk":
		if h.write, h.quick = arg[time.Duration](t, d, "write"), arg[time.Duration](t, d, "busy"); d.HasArg("hangs") {
			h.write = 1000 * time.Hour
		}
	case "engine":
		if h.engineHung = 0; d.HasArg("hangs") {
			h.engineHung = f.now
		}
	case "down", "up":
		h.down, h.downAt = d.Cmd == "down", f.now
	case "cut":
		for _, port := range []string{RaftPort, PeerPort} {
			for _, l := range []Link{{a, b, port}, {b, a, port}} {
				if cmp.Or(arg[string](t, d, "port"), port) == port && (l.From == a || !d.HasArg("one-way")) {
					f.cut[l], f.relay[l] = f.now, arg[uint64](t, d, "relay")
				}
			}
		}
	case "delay":
		f.trips[between(a, b)] = arg[time.Duration](t, d, "trip")
	case "loss":
		from := arg[uint64](t, d, "from")
		f.lossy[from] = append(f.lossy[from], arg[uint64](t, d, "to"))
	case "mend":
		clear(f.lossy)
		clear(f.cut)
		clear(f.relay)
		clear(f.trips)
	default:
		t.Fatalf("%s: unknown directive %q", d.Pos, d.Cmd)
	}
}

// arrives says whether something has passed a link within the silence.
func (f *fleet) arrives(l Link) bool {
	from := f.hosts[l.From-1]
	since, cut := f.cut[l]
	return l.From == l.To || (!from.down || f.now-from.downAt < silence) &&
		(!cut || f.now-since < silence || l.Port == PeerPort && f.relay[l] != 0)
}

func (f *fleet) signals(at, of *host) Signals {
	s := Signals{Host: of.id, Witness: of.witness, Pulses: true, Reported: f.arrives(Link{of.id, at.id, PeerPort})}
	s.Answers = f.arrives(Link{at.id, of.id, PeerPort}) && (!of.down || f.now-of.downAt < silence)
	if s.Heard = s.Reported || s.Answers; !s.Reported {
		return s
	}
	s.Measured, s.DiskWait, s.Lossy = true, max(f.now-of.writeBegan, 0), f.lossy[of.id]
	if s.WriteTime, _ = of.meter.Read(f.now); of.engineHung != 0 {
		s.EngineWait = f.now - of.engineHung
	}
	s.Relays, s.RoundTrips = map[uint64]uint64{}, map[uint64]time.Duration{}
	for _, other := range f.hosts {
		if !f.arrives(Link{other.id, of.id, RaftPort}) {
			s.NoPulse = append(s.NoPulse, other.id)
		}
		if !f.arrives(Link{other.id, of.id, PeerPort}) {
			s.NoReport = append(s.NoReport, other.id)
		}
		if out := (Link{of.id, other.id, PeerPort}); f.relay[out] != 0 && f.now-f.cut[out] >= silence {
			s.Relays[other.id] = f.relay[out]
		}
		s.RoundTrips[other.id] = f.trips[between(of.id, other.id)]
	}
	return s
}

// writeOn ends the write under way if its time is over, and begins the next one.
func (h *host) writeOn(now time.Duration) {
	switch waited := now - h.writeBegan; {
	case waited < 0 || h.write == 0 && waited <= tick:
		h.meter.Wrote(now-time.Millisecond, now, 0)
		h.writeBegan = max(h.writeBegan, now)
	case waited >= h.write:
		h.meter.Wrote(h.writeBegan, now, 0)
		h.writeBegan = now + h.quick
	}
}

func (f *fleet) run(d time.Duration) string {
	var out strings.Builder
	for began := f.now; f.now < began+d; {
		f.now += tick
		for _, h := range f.hosts {
			h.writeOn(f.now)
		}
		for _, line := range f.judge() {
			fmt.Fprintf(&out, "%v: %s\n", f.now-began, line)
		}
	}
	return out.String()
}

// judge returns a line for each new verdict.
func (f *fleet) judge() (lines []string) {
	var texts []string
	by, running := map[string][]uint64{}, 0
	for _, at := range f.hosts {
		if at.down {
			continue
		}
		running++
		var all []Signals
		for _, of := range f.hosts {
			all = append(all, f.signals(at, of))
		}
		if text := f.describe(at.judge.Update(f.now, all)); text != at.told {
			at.told, by[text] = text, append(by[text], at.id)
			if !slices.Contains(texts, text) {
				texts = append(texts, text)
			}
		}
	}
	for _, text := range texts {
		if len(by[text]) < running {
			text = fmt.Sprintf("at %v: %s", by[text], text)
		}
		lines = append(lines, text)
	}
	return lines
}

func (f *fleet) describe(v *Verdict) string {
	var parts []string
	for _, h := range f.hosts {
		switch c := v.Of(h.id); {
		case c.Sick():
			parts = append(parts, fmt.Sprintf("%d %v (%s)", h.id, c.State, c.Cause))
		case c.State == Gone:
			parts = append(parts, fmt.Sprintf("%d gone", h.id))
		case c.Recovering:
			parts = append(parts, fmt.Sprintf("%d recovering", h.id))
		}
	}
	for _, l := range v.Cut {
		if via := v.Relay(l.From, l.To); via != 0 && l.Port == PeerPort {
			parts = append(parts, fmt.Sprintf("%d>%d:peer through %d", l.From, l.To, via))
		} else {
			parts = append(parts, fmt.Sprintf("%d>%d:%s cut", l.From, l.To, l.Port))
		}
	}
	for _, l := range v.Slow {
		parts = append(parts, fmt.Sprintf("%d-%d slow", l.From, l.To))
	}
	return cmp.Or(strings.Join(parts, ", "), "all healthy")
}

func TestMeter(t *testing.T) {
	const ms = time.Millisecond
	var m Meter
	m.Wrote(0, 300*ms, 0)
	for now := 300 * ms; now < 320*ms; now += ms {
		m.Wrote(now, now+ms, 0)
	}
	took, idle := m.Read(400 * ms)
	require.InDelta(t, 281*ms, took, float64(ms), "the quick writes between two pauses count for their time only")
	require.Equal(t, 80*ms, idle)
	took, _ = m.Read(time.Minute)
	require.Equal(t, ms, took, "the last write stands for an idle disk")

	m.Wrote(time.Minute, time.Minute+450*ms, 8<<20)
	took, _ = m.Read(time.Minute + 500*ms)
	require.Less(t, took, slowWrite, "a large write may take longer")
}

func TestConditionCountsAStalledHostAsADeadOne(t *testing.T) {
	for c, want := range map[Condition][4]bool{ // works, reachable, up, down
		{Heard: true, Linked: true}:                 {true, true, true, false},
		{Heard: true, Linked: true, State: Slow}:    {true, true, true, false},
		{Heard: true}:                               {true, false, false, false},
		{Heard: true, State: CutOff}:                {true, false, false, true},
		{Heard: true, Linked: true, State: Stalled}: {false, false, false, true},
		{Linked: true, State: Gone}:                 {false, false, false, true},
		{Linked: true, State: Gone, Awaited: true}:  {false, false, true, false},
	} {
		require.Equal(t, want, [4]bool{c.Works(), c.Reachable(), c.Up(), c.Down()}, "%+v", c)
	}
}
