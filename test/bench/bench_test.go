package main

import (
	"errors"
	"regexp"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/faketime"
)

func TestEveryRowMeasuresTheSystemsRate(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		fast, slow := &fake{each: time.Millisecond}, &fake{each: 2 * time.Millisecond}
		r := runFakes(t, "-rows=publish,1 KiB over|-fill=2", fast.system(subject), slow.system("nats"))
		require.Len(t, r.rows, 8)
		for n, row := range r.rows {
			require.InEpsilon(t, 1000, r.first(subject, n).rate, 0.01, row.name)
			require.InEpsilon(t, 500, r.first("nats", n).rate, 0.01, row.name)
		}
		require.Equal(t, time.Millisecond, r.first(subject, 0).p99)
		require.Contains(t, r.output, "| publish, 48 queues | 2.00 × |")
		require.Contains(t, r.output, "48 queues / 1 queue 1.00 ×")
		require.Equal(t, []int{2, 2}, []int{fast.starts, fast.closes}, "once for each part")
	})
}

func TestSystemsTakeTurns(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		a, b := (&fake{each: time.Millisecond}).system("a"), (&fake{each: time.Millisecond}).system("b")
		b.long = false
		r := runFakes(t, "-rows=synchronous,fill|-fill=1|-rounds=2", a, b)
		var order string
		progress := regexp.MustCompile(`(?m)^ ?\d+:\d\d (\w) +(?:publish|1 KiB)`)
		for _, m := range progress.FindAllStringSubmatch(r.output, -1) {
			order += m[1]
		}
		require.Equal(t, "ab"+"a"+"ba"+"a", order)
		require.Contains(t, r.output, " | not run |")
	})
}

func TestASystemLeavesOutBodiesThatAreTooLarge(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		small := (&fake{each: time.Millisecond}).system("small")
		small.maxBytes = 1024
		r := runFakes(t, "-rows=1 queue, 1 KiB,64 KiB", small)
		require.Contains(t, r.output, "| publish, 1 queue, 1 KiB | 1,000 |")
		require.Contains(t, r.output, "| publish, deliver, ack, 64 KiB | not run |")
	})
}

func TestASystemThatDoesNotStartIsAResult(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		broken, good := &fake{startErr: errRefused}, &fake{each: time.Millisecond}
		r := runFakes(t, "-rows=8 queues,backlog,crowd|-fill=1|-crowd=1s", broken.system("nats"), good.system(subject))
		for n := range r.rows {
			require.Error(t, r.first("nats", n).err)
		}
		require.Equal(t, 3, broken.starts, "once for each part")
		require.Contains(t, r.output, "| publish, 8 queues | failed | 1,000 |")
		require.Contains(t, r.output, "the system did not start: refused")
	})
}

func TestABrokenSystemIsRestartedForTheNextRow(t *testing.T) {
	ended := errors.New("node1 ended")
	for reason, breakIt := range map[string]func(*servers, chan struct{}) error{
		"create queues: refused": func(*servers, chan struct{}) error { return errRefused },
		"node1 ended":            func(s *servers, _ chan struct{}) error { s.fail(ended); return nil },
		"limit of 1m0s":          func(s *servers, _ chan struct{}) error { <-s.ctx.Done(); return errRefused },
		"not done within":        func(_ *servers, deaf chan struct{}) error { <-deaf; return errRefused },
	} {
		faketime.Test(t, func(t *testing.T) {
			deaf := make(chan struct{})
			defer close(deaf)
			f := &fake{each: time.Millisecond, queues: func(s *servers, n int) error {
				if n == 8 {
					return breakIt(s, deaf)
				}
				return nil
			}}
			r := runFakes(t, "-rows=8 queues", f.system(subject))
			require.ErrorContains(t, r.first(subject, 0).err, reason)
			require.InEpsilon(t, 1000, r.first(subject, 1).rate, 0.01)
			require.Equal(t, 2, f.starts)
		})
	}
}

func TestARowEndsAtItsLimit(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		began := time.Now()
		r := runFakes(t, "-rows=backlog|-fill=2", (&fake{each: 100 * time.Millisecond}).system(subject))
		require.ErrorContains(t, r.first(subject, 0).err, "not done within the limit of 30s")
		require.ErrorContains(t, r.first(subject, 1).err, "no backlog")
		require.Less(t, time.Since(began), 35*time.Second)
	})
}

// except gives one message another fate.
func except(message, deliveries int, err error) func(int) (int, error) {
	return func(n int) (int, error) {
		if n == message {
			return deliveries, err
		}
		return 1, nil
	}
}

func TestAFailedPublishFailsTheRow(t *testing.T) {
	for _, flags := range []string{"-rows=synchronous", "-rows=256 B", "-rows=fill", "-rate=500|-clients=10"} {
		faketime.Test(t, func(t *testing.T) {
			f := &fake{each: time.Millisecond, fate: except(1500, 0, errRefused)}
			require.ErrorIs(t, runFakes(t, flags, f.system(subject)).first(subject, 0).err, errRefused, flags)
		})
	}
}

func TestARepeatDoesNotMakeUpForALoss(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		f := &fake{each: time.Millisecond, fate: func(n int) (int, error) {
			if n == 200 {
				return 2, nil
			}
			return except(100, 0, nil)(n)
		}}
		r := runFakes(t, "-rate=300|-clients=10|-crowd=3s", f.system(subject))
		require.EqualError(t, r.first(subject, 0).err, "1 of 1200 messages were not delivered within 20s")
	})
}

func TestAnUnfinishedBacklogHasANote(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		f := &fake{each: time.Millisecond}
		s := &stage{row: row{queues: 1, messages: 1000}}
		var err error
		s.servers, err = newServers(t.Context(), t.TempDir())
		require.NoError(t, err)
		defer s.servers.close()
		s.peer, err = f.system(subject).start(t.Context(), s.servers)
		require.NoError(t, err)
		require.NoError(t, s.peer.Queues(t.Context(), 1))
		for range 1000 {
			s.peer.Async(t.Context(), shared, 0, nil, func(error) {})
		}
		got, err := s.empty(t.Context(), &meter{servers: s.servers}, 500*time.Millisecond)
		require.NoError(t, err)
		require.InEpsilon(t, 1000, got.rate, 0.01)
		require.Equal(t, "stopped after 500ms, at 50 % of the backlog", got.note)
		await(t.Context(), time.Second, func() bool { return s.delivered.Load() == 1000 })
	})
}

func TestTheSearchFindsWhatTheSystemCarries(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		// 1,020/s is a step. A probe does not show that it is 2 % too much, but 20 s do.
		r := runFakes(t, "-rows=crowd|-clients=20|-crowd=20s", (&fake{each: time.Millisecond}).system(subject))
		require.Equal(t, 920.0, r.first(subject, 0).rate, r.output)
		require.Regexp(t, `try 1,020/s for 20s +FAILED: more than 1 % late after 6\.\ds`, r.output)
		require.Contains(t, r.output, "10,000/s is not reached")
	})
}

// A pause of 0.6 s makes 0.8 % of a minute's messages late, and one of 0.8 s makes 1.1 % late.
func TestOnePercentMayBeLate(t *testing.T) {
	for stall, holds := range map[time.Duration]bool{600 * time.Millisecond: true, 800 * time.Millisecond: false} {
		faketime.Test(t, func(t *testing.T) {
			f := &fake{fate: func(n int) (int, error) {
				if n == 1000 {
					time.Sleep(stall)
				}
				return 1, nil
			}}
			b := newBench(&options{}, t.TempDir(), newBodies(1<<16), nil)
			tn := &turn{system: f.system(subject), dir: b.dir, bodies: b.bodies, started: func(string) {}}
			defer tn.close()
			began := time.Now()
			got, err := b.hold(t.Context(), tn, crowdRow(&options{clients: 8}), trial{100, time.Minute, 1}, "")
			require.Equal(t, holds, err == nil, "%v: %v", stall, err)
			require.Equal(t, holds, time.Since(began) > 12*time.Second, "only a failed trial ends early")
			require.LessOrEqual(t, got.p99, bound)
			require.NotNil(t, tn.running, "a drained system needs no restart")
		})
	}
}

func TestFeaturesAreSetAgainstPlainMessages(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		knows, other := (&fake{each: 40 * time.Microsecond}).system(subject), (&fake{}).system("nats")
		knows.features = true
		r := runFakes(t, "-rows=send: plain,send: random dedup,5,000 delays|-duration=100ms", knows, other)
		require.Contains(t, r.output, "| send: random dedup ids | 0.50 × | – |")
		require.Contains(t, r.output, "| send: plain | 2")
		require.Empty(t, r.rounds[cell{"nats", r.rows[0]}])
		late := r.first(subject, 2)
		require.NoError(t, late.err)
		require.Less(t, late.worst, time.Millisecond, "from the due time on")
	})
}
