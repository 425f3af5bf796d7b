package swarm

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

const recordBytes = 32 << 10

// rewritten changes the body of each reply, and gives the reply a right checksum.
func rewritten(change func(body []byte) []byte) link {
	return func(ctx context.Context, to *memSource, request []byte, receive func([]byte) error) error {
		reply, err := to.replyTo(ctx, request)
		if err != nil {
			return err
		}
		return receive(appendSum(append(reply[:2:2], change(reply[2:len(reply)-4])...), 0))
	}
}

func failing(err error) link {
	return func(context.Context, *memSource, []byte, func([]byte) error) error { return err }
}

func inParts(change func([]byte) []byte) link {
	return func(ctx context.Context, to *memSource, request []byte, receive func([]byte) error) error {
		return to.Serve(ctx, request, func(part []byte) error { return receive(change(part)) })
	}
}

func after(do func(*memSource)) link {
	return func(ctx context.Context, to *memSource, request []byte, receive func([]byte) error) error {
		do(to)
		return to.Serve(ctx, request, receive)
	}
}

func hanging(ctx context.Context, _ *memSource, _ []byte, _ func([]byte) error) error {
	<-ctx.Done()
	return ctx.Err()
}

// strike sends one call to a host through another link: the nth of those with one of the operations.
func (r *fetchRig) strike(host byte, n int64, through link, ops ...byte) (struck func() bool) {
	var calls atomic.Int64
	r.link = func(ctx context.Context, to *memSource, request []byte, receive func([]byte) error) error {
		if to.id == host && slices.Contains(ops, request[1]) && calls.Add(1) == n {
			return through(ctx, to, request, receive)
		}
		return soundLink(ctx, to, request, receive)
	}
	return func() bool { return calls.Load() >= n }
}

func TestFetchSurvivesEveryMishapAtEveryCall(t *testing.T) {
	t.Parallel()
	sources := []memState{stateOf(3, 80, recordBytes), stateOf(5, 82, recordBytes)}
	for name, c := range map[string]struct {
		link   link
		fault  Fault
		scrubs int64
	}{
		"dies":     {failing(errors.New("connection reset")), FaultFailed, 0},
		"stalls":   {hanging, FaultStalled, 0},
		"is empty": {failing(nil), FaultCorrupt, 1},
		"is cut":   {inParts(func(b []byte) []byte { return b[:len(b)/2] }), FaultCorrupt, 1},
		"flips":    {inParts(func(b []byte) []byte { b[len(b)/2] ^= 1; return b }), FaultCorrupt, 1},
		"is long":  {rewritten(func(b []byte) []byte { return append(b, 0x80) }), FaultCorrupt, 1},
		"is older": {link: failing(ErrOlderVersion)},
		"is busy":  {link: after(func(h *memSource) { h.withheld.Store(true) })},
		"restarts": {link: after(func(h *memSource) { h.Stopped(theShard) })},
		"closes":   {link: after((*memSource).Close)},
	} {
		t.Run(name, func(t *testing.T) {
			for i, own := range slices.Repeat([]memState{{}, stateOf(1, 45, recordBytes)}, 2) {
				host := byte(1 + i/2)
				for n, more := int64(1), true; more && !t.Failed(); n++ {
					inFetchRig(t, own, sources, func(r *fetchRig) {
						struck := r.strike(host, n, c.link, fetchOpen, fetchAddresses, fetchList, fetchRead)
						out, p := r.fetch()
						require.Equal(r.t, own.pairs == nil, out.Whole)
						require.Less(r.t, p.FetchedBytes, (83-own.at.Last)*recordBytes, "nothing is staged twice")
						if more = struck(); !more || c.fault == "" {
							require.True(r.t, more || n > 1, "host %d gets calls", host)
							require.Empty(r.t, r.faults)
							return
						}
						require.Equal(r.t, []string{fmt.Sprint(host, " ", c.fault)}, r.faults, "call %d", n)
						require.EqualValues(r.t, c.fault, p.Sources[host-1].LeftOut)
						require.Equal(r.t, c.scrubs, r.sources[host-1].scrubs.Load())
					})
				}
			}
		})
	}
}

func TestFetchNamesTheSourceOfABadRecord(t *testing.T) {
	const value = 13 // the offset in a payload
	state := stateOf(1, 30, recordBytes)
	for name, c := range map[string]struct {
		change func(p [][]byte)
		faults [2][]string // of the lister, and of the other source
	}{
		"rotten":  {func(p [][]byte) { copy(p[0][value:], "rot") }, [2][]string{{"1 corrupt"}, {"2 corrupt"}}},
		"cut":     {func(p [][]byte) { p[0] = p[0][:100] }, [2][]string{{"1 corrupt"}, {"2 corrupt"}}},
		"wrong":   {func(p [][]byte) { copy(p[0][value:], p[1][value:]) }, [2][]string{{"1 wrong"}, {"2 wrong"}}},
		"swapped": {func(p [][]byte) { slices.Reverse(p) }, [2][]string{{"1 wrong"}, {"2 wrong"}}},
		"absent":  {func(p [][]byte) { p[1] = nil }, [2][]string{{"1 missing"}, nil}},
	} {
		for i, want := range c.faults {
			inFetchRig(t, memState{}, []memState{state, state}, func(r *fetchRig) {
				struck := r.strike(byte(i+1), 1, rewritten(func(body []byte) (out []byte) {
					var payloads [][]byte
					for d := (decoder{rest: body}); len(d.rest) > 0; {
						payloads = append(payloads, d.field(maxReplyBytes))
					}
					c.change(payloads)
					for _, p := range payloads {
						out = appendField(out, p)
					}
					return out
				}), fetchRead)
				r.fetch()
				require.True(r.t, struck())
				require.Equal(r.t, want, r.faults, name)
				require.EqualValues(r.t, len(want), r.sources[i].scrubs.Load(), name)
			})
		}
	}
}

func TestFetchChecksTheListOfAMerge(t *testing.T) {
	bad := stateOf(1, 50, 100)
	delete(bad.pairs, message(7))
	inFetchRig(t, stateOf(1, 45, 100), []memState{bad, stateOf(1, 50, 100)}, func(r *fetchRig) {
		r.fetch()
		require.Equal(r.t, []string{"1 missing"}, r.faults)
	})
}

func TestFetchEndsWithoutSources(t *testing.T) {
	state := stateOf(1, 10, 100)
	for want, through := range map[string]link{
		"host 2: the host runs an older version": failing(ErrOlderVersion),
		"host 2: no byte came for 10s":           hanging,
		`host 2: "the replica cannot serve now"`: after(func(h *memSource) { h.withheld.Store(true) }),
		"after 8 listings":                       after(func(h *memSource) { h.Stopped(theShard) }),
	} {
		inFetchRig(t, memState{}, []memState{state, state}, func(r *fetchRig) {
			r.link = through
			began := time.Now()
			_, err := r.try()
			require.ErrorIs(r.t, err, ErrNoSource)
			require.ErrorContains(r.t, err, want)
			require.Less(r.t, time.Since(began), 3*stallAfter)
		})
	}
}

func TestFetchBlamesNoSourceAtAnotherIndex(t *testing.T) {
	foreign := stateOf(1, 40, 100)
	foreign.at.Lineage++
	behind, ahead := stateOf(1, 10, recordBytes), stateOf(58, 70, recordBytes)
	sources := []memState{behind, stateOf(1, 60, recordBytes), foreign, ahead}
	inFetchRig(t, memState{}, sources, func(r *fetchRig) {
		r.order.MinIndex = 50
		out, _ := r.fetch()
		require.EqualValues(r.t, 60, out.Index)
		require.Empty(r.t, r.faults)
	})
}

func TestFetchSparesTheLeader(t *testing.T) {
	state := stateOf(1, 300, recordBytes)
	for _, rate := range []int64{1 << 20, 64 << 20} {
		inFetchRig(t, memState{}, []memState{state, state}, func(r *fetchRig) {
			r.sources[0].sends = newPacer(rate)
			_, p := r.fetch()
			require.InDelta(r.t, 0.455, float64(p.Sources[1].Bytes)/float64(p.FetchedBytes), 0.055)
			require.Zero(r.t, r.sources[0].open.Load(), "the listing is released")
		})
	}
}

func TestSlowFetchIsNoStall(t *testing.T) {
	t.Parallel()
	const rate, size = 64 << 10, 16 << 20
	large, many := stateOf(1, 1, size), stateOf(1, size/recordBytes, recordBytes)
	for name, slow := range map[string]func(*fetchRig){
		"member": func(r *fetchRig) { r.pacer = newPacer(rate) },
		"copy":   func(r *fetchRig) { r.pacer, r.order.Own, r.order.Heal = newPacer(rate), r.sources[0].state, true },
		"source": func(r *fetchRig) { r.sources[0].sends = newPacer(rate) },
		"list":   func(r *fetchRig) { r.sources[0].reads = newPacer(rate) },
		"link": func(r *fetchRig) {
			wire := make(chan bool, 1)
			r.link = inParts(func(b []byte) []byte {
				wire <- true
				<-time.After(time.Duration(len(b)) * time.Second / rate)
				<-wire
				return b
			})
		},
	} {
		for _, state := range []memState{large, many} {
			inFetchRig(t, memState{}, []memState{state}, func(r *fetchRig) {
				slow(r)
				began := time.Now()
				r.fetch()
				require.InEpsilon(r.t, size/rate, time.Since(began).Seconds(), 0.03, name)
				for i, p := range r.reports[6:] {
					require.Greater(r.t, p.Steps, r.reports[i].Steps, "%s: report %d", name, i)
				}
			})
		}
	}
}

func TestFetchResumesAfterACrash(t *testing.T) {
	inFetchRig(t, memState{}, []memState{stateOf(1, 320, recordBytes)}, func(r *fetchRig) {
		r.pacer = newPacer(1 << 20)
		ctx, cancel := context.WithCancel(r.t.Context())
		var survives map[string][]byte
		time.AfterFunc(7*time.Second, func() { survives = r.stage.durable(); cancel() })
		_, err := r.Fetch(ctx, r.order)
		require.ErrorIs(r.t, err, context.Canceled)
		require.Equal(r.t, 4, r.stage.syncs)
		synctest.Wait()
		require.Zero(r.t, r.sources[0].open.Load())

		r.stage.pairs, r.sources[0].state = survives, stateOf(5, 330, recordBytes)
		r.order.Room = func(bytes uint64) error {
			if bytes > 5<<20 {
				return errors.New("staged bytes need no more room")
			}
			return nil
		}
		_, p := r.fetch()
		require.Less(r.t, p.Sources[0].Bytes, uint64(5<<20))
		require.Greater(r.t, p.ReusedBytes, uint64(5<<20))
		require.Empty(r.t, r.faults)
	})
}

func TestFetchEndsWithoutRoom(t *testing.T) {
	full, state := errors.New("the disk is full"), stateOf(1, 320, recordBytes)
	for refused := 1; refused <= 3; refused++ {
		inFetchRig(t, memState{}, []memState{state}, func(r *fetchRig) {
			var asked []uint64
			r.order.Room = func(bytes uint64) error {
				if asked = append(asked, bytes); len(asked) == refused {
					return full
				}
				return nil
			}
			_, err := r.try()
			require.ErrorIs(r.t, err, full)
			written := int(r.stage.written.Load())
			require.LessOrEqual(r.t, written, (refused-1)*roomEveryBytes)
			require.InEpsilon(r.t, 10<<20-written, asked[refused-1], 0.01)

			r.stage.full = full
			_, err = r.try()
			require.ErrorIs(r.t, err, full)
			require.Empty(r.t, r.faults)
		})
	}
}

func TestFetchHoldsLittleWhileTheDiskWaits(t *testing.T) {
	inFetchRig(t, memState{}, []memState{stateOf(1, 320, recordBytes)}, func(r *fetchRig) {
		r.order.Room = func(uint64) error { <-time.After(time.Minute); return nil }
		r.fetch()
		require.Less(r.t, r.reports[200].Sources[0].Bytes, uint64(windowBytes))
	})
}

func TestFetchMergesOnlyASmallDifferenceOfATrustedState(t *testing.T) {
	for name, change := range map[string]func(*fetchRig, *memState){
		"trusted":         func(*fetchRig, *memState) {},
		"heal":            func(r *fetchRig, _ *memState) { r.order.Heal = true },
		"large batch":     func(r *fetchRig, _ *memState) { r.mergeBytes = 5100 },
		"other lineage":   func(_ *fetchRig, own *memState) { own.at.Lineage++ },
		"ahead":           func(_ *fetchRig, own *memState) { own.at.Index = 999 },
		"lacks a message": func(_ *fetchRig, own *memState) { delete(own.pairs, message(150)) },
		"unreadable":      func(_ *fetchRig, own *memState) { own.pairs["\x01"] = nil },
	} {
		inFetchRig(t, memState{}, []memState{stateOf(100, 205, 1000)}, func(r *fetchRig) {
			own := stateOf(1, 200, 1000)
			change(r, &own)
			r.order.Own = own
			out, p := r.fetch()
			require.Equal(r.t, name != "trusted", out.Whole, name)
			require.Less(r.t, p.FetchedBytes, uint64(8000), name)
		})
	}
}

func TestFetchTrustsNoStagedOrHealedPair(t *testing.T) {
	for seed := range uint64(100) {
		random := rand.New(rand.NewPCG(seed, 0))
		spoilt := func(values ...[]byte) memState {
			s := stateOf(1+random.Uint64N(50), 100+random.Uint64N(100), 20)
			for range random.IntN(30) {
				key := string(rune(random.IntN(9))) + message(random.Uint64N(250))[1:]
				s.pairs[key] = values[random.IntN(len(values))]
				delete(s.pairs, message(random.Uint64N(250)))
			}
			return s
		}
		inFetchRig(t, stateOf(1, 140, 20), []memState{stateOf(20, 150, 20)}, func(r *fetchRig) {
			r.t.Log("seed", seed)
			r.stage.pairs = spoilt(make([]byte, 20)).pairs
			if seed%2 == 0 {
				r.order.Own, r.order.Heal = spoilt(make([]byte, 20), nil), true
			}
			r.fetch()
		})
	}
}

func TestListingsAreBounded(t *testing.T) {
	inFetchRig(t, memState{}, []memState{stateOf(1, 3, 10)}, func(r *fetchRig) {
		h := r.sources[0]
		expect := func(q fetchRequest, status byte, open int64) {
			r.t.Helper()
			reply, err := h.replyTo(r.t.Context(), q.encode())
			require.NoError(r.t, err)
			synctest.Wait()
			require.Equal(r.t, status, reply[1])
			require.Equal(r.t, open, h.open.Load())
		}
		expect(fetchRequest{op: fetchOpen, listing: 7}, statusOK, 1)
		for i := range int64(maxPins) { // the first listing takes the place of listing 7
			expect(fetchRequest{op: fetchOpen, shard: uint64(i), listing: 1}, statusOK, i+1)
		}
		expect(fetchRequest{op: fetchOpen, shard: maxPins, listing: 1}, statusBusy, maxPins)
		h.Stopped(3)
		<-time.After(listingLease - time.Second)
		expect(fetchRequest{op: fetchKeep, listing: 1}, statusOK, maxPins-1)
		<-time.After(2 * time.Second)
		expect(fetchRequest{op: fetchKeep, shard: 1, listing: 1}, statusBusy, 1)
		expect(fetchRequest{op: 99}, statusUnknown, 1)
	})
}

func TestScrubOnRequest(t *testing.T) {
	inFleet(t, 3, AuditOptions{}, func(f *fleet) {
		f.check()
		changed(1)(f, 3)
		f.host(3).audit.Scrub(f.t.Context(), theShard)
		f.pass(interval / 2)
		require.True(f.t, f.replica(3).Quarantined, "a round follows a scrub that finds nothing")
		rotten(1)(f, 2)
		f.host(2).audit.Scrub(f.t.Context(), theShard)
		require.True(f.t, f.replica(2).damaged)
	})
}
