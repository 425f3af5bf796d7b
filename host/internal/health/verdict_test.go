package health

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	_ "github.com/tierq/tierq/test/testseed"
)

// Signals change one at a time and then last, so that holds and filters run out and results are repeated.
func TestVerdictsEqualThoseOfThePlainRules(t *testing.T) {
	const ms, hosts = time.Millisecond, 7
	id := rapid.Uint64Range(1, hosts)
	ids := rapid.SliceOfN(id, 0, hosts)
	span := rapid.SampledFrom([]time.Duration{0, ms, 99 * ms, 100 * ms, 399 * ms, 400 * ms, 2000 * ms, 6000 * ms})
	rapid.Check(t, func(t *rapid.T) {
		self := id.Draw(t, "self")
		judge, plain := Judge{Self: self, Silence: silence}, reference{Judge: Judge{Self: self, Silence: silence}}
		var all [hosts + 1]Signals
		var member [hosts + 1]bool
		for i := range all {
			all[i] = Signals{Host: uint64(i), Heard: true, Answers: true, Pulses: true, Reported: true, Measured: true}
			member[i] = i > 0 && rapid.Bool().Draw(t, "member")
		}
		var now time.Duration
		for range 60 {
			s := &all[id.Draw(t, "host")]
			flags := []*bool{&s.Witness, &s.Heard, &s.Answers, &s.Pulses, &s.Reported, &s.Measured, &member[s.Host]}
			changes := []func(){
				func() { flag := flags[rapid.IntRange(0, len(flags)-1).Draw(t, "flag")]; *flag = !*flag },
				func() { s.Process++ },
				func() { s.Work = Work{span.Draw(t, "disk"), span.Draw(t, "engine"), span.Draw(t, "write")} },
				func() { s.NoPulse = ids.Draw(t, "no pulse") },
				func() { s.NoReport = ids.Draw(t, "no report") },
				func() { s.Lossy = ids.Draw(t, "lossy") },
				func() { s.Relays = rapid.MapOfN(id, id, 0, 2).Draw(t, "relays") },
				func() { s.RoundTrips = rapid.MapOf(id, span).Draw(t, "trips") },
				func() {
					s.Heard = false
					for i := range all {
						all[i].NoReport = append(slices.Clone(all[i].NoReport), s.Host)
					}
				},
			}
			changes[rapid.IntRange(0, len(changes)-1).Draw(t, "change")]()
			fleet := slices.DeleteFunc(slices.Clone(all[:]),
				func(s Signals) bool { return !member[s.Host] || s.Host == self })
			fleet = append(fleet, all[self])
			for range rapid.IntRange(0, 4).Draw(t, "rounds") {
				now += span.Draw(t, "step")
				requireSameVerdict(t, plain.Update(now, fleet), judge.Update(now, fleet), hosts)
			}
		}
	})
}

func requireSameVerdict(t *rapid.T, want *listVerdict, got *Verdict, hosts uint64) {
	require.True(t, slices.Equal(want.Cut, got.Cut), "cut: want %v, got %v", want.Cut, got.Cut)
	require.True(t, slices.Equal(want.Slow, got.Slow), "slow: want %v, got %v", want.Slow, got.Slow)
	require.Equal(t, want.hosts, got.hosts)
	require.Equal(t, want.SlowWrites, got.SlowWrites)
	for a := range hosts + 1 {
		for b := range hosts + 1 {
			peer, back := Link{a, b, PeerPort}, Link{b, a, PeerPort}
			if got.RaftCut(a, b) != want.RaftCut(a, b) || got.RaftSlow(a, b) != want.RaftSlow(a, b) ||
				got.Relay(a, b) != want.relays[peer] || got.PortCut(a, b, RaftPort) != want.RaftCut(a, b) ||
				got.PortCut(a, b, PeerPort) != (slices.Contains(want.Cut, peer) || slices.Contains(want.Cut, back)) ||
				got.PeerCut(a, b) != (slices.Contains(want.Cut, peer) && want.relays[peer] == 0) {
				t.Fatalf("the lookups of hosts %d and %d do not fit %+v", a, b, want)
			}
		}
	}
}

// zonesCutApart returns what a host of the third zone knows while both ports are cut between the other two zones. With
// relayed, hosts of the third zone carry their calls.
func zonesCutApart(hosts uint64, relayed bool) (fleet []Signals) {
	for id := uint64(1); id <= hosts; id++ {
		s := Signals{Host: id, Heard: true, Answers: true, Pulses: true, Reported: true, Measured: true}
		s.WriteTime, s.Relays = time.Duration(id*37%100)*10*time.Microsecond, map[uint64]uint64{}
		for other := uint64(1); other <= hosts; other++ {
			if id%3+other%3 != 3 {
				continue
			}
			if s.NoPulse = append(s.NoPulse, other); relayed {
				s.Relays[other] = 3
			} else {
				s.NoReport = append(s.NoReport, other)
			}
		}
		fleet = append(fleet, s)
	}
	return fleet
}

// BenchmarkVerdict times a verdict and its comparison with the last one, in three zones of which two are cut apart. In
// the rows "changed", every host's signals differ from those of the round before, so no result is used again.
func BenchmarkVerdict(b *testing.B) {
	for _, hosts := range []uint64{100, 200} {
		for _, kind := range []string{"changed", "changed-relayed", "unchanged"} {
			b.Run(fmt.Sprintf("hosts=%d/%s", hosts, kind), func(b *testing.B) {
				var fleets [2][]Signals
				for i := range fleets {
					fleets[i] = zonesCutApart(hosts, kind == "changed-relayed")
				}
				for i := 0; kind != "unchanged" && i < len(fleets[1]); i++ {
					fleets[1][i].NoPulse = append(fleets[1][i].NoPulse, hosts+1)
				}
				judge, round := Judge{Self: 3, Silence: silence}, 0
				next := func() *Verdict {
					round++
					return judge.Update(time.Duration(round)*tick, fleets[round%2])
				}
				for range 30 {
					next()
				}
				last := next()
				require.GreaterOrEqual(b, len(last.Cut), int(4*(hosts/3)*(hosts/3)))
				for b.Loop() {
					if !next().Same(last) {
						b.Fatal("the verdict has changed")
					}
				}
				b.ReportMetric(b.Elapsed().Seconds()*1000/float64(b.N), "ms/verdict")
			})
		}
	}
}
