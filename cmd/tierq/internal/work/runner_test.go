package work

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/fleettest"
	"github.com/tierq/tierq/node/nodetest"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/queue/code"
)

func TestApplicationDownForTwoMinutes(t *testing.T) {
	onFakeClock(t, func(t *testing.T) {
		app := newApplication(t, succeed)
		f := fixtureOn(t, nodetest.New(t), client.QueueSpec{Partitions: 4}, client.GroupSpec{Lease: lease})
		f.work(f.runner(app.endpoint(), 32))
		f.send("first")
		f.finished()
		app.kill()
		backlog := numbered("job", 1000)
		f.send(backlog...)
		for range 120 {
			time.Sleep(time.Second)
			require.Zero(t, f.leased())
		}
		app.start()
		time.Sleep(5 * time.Second)
		require.Equal(t, 1000, app.starts(backlog...))
		f.finished()
		require.Equal(t, 2, strings.Count(f.log.String(), "unavailable"), "one warning a minute")
	})
}

func TestAPausedRunnerLeavesTheGroupToOthers(t *testing.T) {
	for _, single := range []bool{false, true} {
		onFakeClock(t, func(t *testing.T) {
			sick, well := newApplication(t, succeed), newApplication(t, succeed)
			f := fixtureOn(t, nodetest.New(t), client.QueueSpec{}, client.GroupSpec{SingleActiveConsumer: single})
			f.work(f.runner(sick.endpoint(), 8))
			f.send("first")
			f.finished()
			other := f.runner(well.endpoint(), 1)
			other.Consumer = "other"
			f.work(other)
			sick.kill()
			f.send(numbered("job", 50)...)
			time.Sleep(2 * time.Second)
			require.Equal(t, 50, well.starts(numbered("job", 50)...))
			f.finished()
		})
	}
}

func TestACrashKillsOnlyTheJobThatCausesIt(t *testing.T) {
	for _, portStaysOpen := range []bool{false, true} {
		onFakeClock(t, func(t *testing.T) {
			var crash atomic.Pointer[chan struct{}]
			crash.Store(new(make(chan struct{})))
			var app *application
			app = newApplication(t, func(_ http.ResponseWriter, _ *http.Request, body string) {
				crashed := *crash.Load()
				if body == "poison" {
					time.Sleep(time.Second)
					close(*crash.Swap(new(make(chan struct{}))))
					if !portStaysOpen {
						app.kill()
						time.AfterFunc(time.Second/2, app.start)
					}
				}
				select {
				case <-crashed:
					panic(http.ErrAbortHandler)
				case <-time.After(2 * time.Second):
				}
			})
			f := newFixture(t)
			f.send(append(numbered("job", 7), "poison")...)
			f.work(f.runner(app.endpoint(), 8))
			time.Sleep(5 * time.Minute)
			f.WaitIdle("q", "g")
			require.Len(t, f.dead(), 1)
			require.Equal(t, tierqv1.JobState_JOB_STATE_DEAD, f.job("q/0/8").State)
			require.LessOrEqual(t, app.starts("poison"), 4)
		})
	}
}

func TestAJobThatMeetsNoApplicationKeepsItsToken(t *testing.T) {
	onFakeClock(t, func(t *testing.T) {
		app := newApplication(t, succeed)
		group := client.GroupSpec{RatePerKey: client.Rate{Count: 1, Period: 24 * time.Hour}}
		f := fixtureOn(t, nodetest.New(t), client.QueueSpec{}, group)
		f.work(f.runner(app.endpoint(), 16))
		time.Sleep(time.Second)
		app.kill()
		for _, key := range numbered("key", 50) {
			f.sendWithKey(key, key)
		}
		time.Sleep(time.Second)
		require.Contains(t, f.job("q/0/1").History[0].Reason, "the target is down: ")
		app.start()
		time.Sleep(5 * time.Second)
		require.Equal(t, 50, app.starts(numbered("key", 50)...))
	})
}

func TestAWrongTargetCountsAsDown(t *testing.T) {
	for status, advice := range map[int]string{308: "final slash", 401: "credentials", 405: "takes a POST"} {
		onFakeClock(t, func(t *testing.T) {
			app, f := newApplication(t, obey), newFixture(t)
			jobs := numbered(fmt.Sprint("0s ", status, " "), 100)
			f.send(jobs...)
			f.work(f.runner(app.endpoint(), 2))
			time.Sleep(time.Minute)
			require.Empty(t, f.dead())
			require.Less(t, app.starts(jobs...), 60*2*5, "five requests a second for each place")
			require.Regexp(t, fmt.Sprint("status ", status, ".*", advice), f.log.String())
		})
	}
}

func TestABadFirstJobLetsOthersPassAndThenFails(t *testing.T) {
	onFakeClock(t, func(t *testing.T) {
		app, f := newApplication(t, obey), newFixture(t)
		f.send(append([]string{"0s 404"}, numbered("job", 50)...)...)
		f.work(f.runner(app.endpoint(), 1))
		time.Sleep(3 * time.Second)
		require.Equal(t, 50, app.starts(numbered("job", 50)...))
		require.Equal(t, []string{"status 404"}, f.dead())
	})
}

func TestTheReadyURLPausesBehindAProxy(t *testing.T) {
	for status, failures := range map[int]int{502: 1, 503: 0} {
		onFakeClock(t, func(t *testing.T) {
			var down atomic.Bool
			app, f := newApplication(t, func(w http.ResponseWriter, _ *http.Request, _ string) {
				if down.Load() {
					w.WriteHeader(status)
				}
			}), newFixture(t)
			url := "http://" + app.addr
			f.work(f.runner(endpointOf(t, EndpointOptions{URL: url, ReadyURL: url + "/ready"}), 1))
			f.send("first")
			f.finished()
			down.Store(true)
			f.send("a", "b", "c")
			time.Sleep(30 * time.Second)
			require.Equal(t, 1, app.starts("a", "b", "c"))
			down.Store(false)
			time.Sleep(2 * time.Second)
			require.Equal(t, 2, app.starts("b", "c"))
			require.Len(t, f.dead(), failures)
		})
	}
}

func TestTwoMinutesOf503UseNoAttempt(t *testing.T) {
	onFakeClock(t, func(t *testing.T) {
		var done atomic.Int64
		back := time.Now().Add(2 * time.Minute)
		app, f := newApplication(t, func(w http.ResponseWriter, _ *http.Request, _ string) {
			if time.Now().Before(back) {
				w.WriteHeader(http.StatusServiceUnavailable)
			} else {
				done.Add(1)
			}
		}), newFixture(t)
		f.send(numbered("job", 100)...)
		f.work(f.runner(app.endpoint(), 2))
		time.Sleep(time.Until(back))
		require.Less(t, app.starts(numbered("job", 100)...), 120*2*4, "four requests a second for each place")
		time.Sleep(5 * time.Second)
		require.Positive(t, done.Load())
		time.Sleep(30 * time.Second)
		require.EqualValues(t, 100, done.Load())
		f.finished()
	})
}

func TestJobsThatAlwaysGet503LetOthersPass(t *testing.T) {
	for n, within := range map[int]time.Duration{1: time.Second, 20: 90 * time.Second} {
		onFakeClock(t, func(t *testing.T) {
			app, f := newApplication(t, obey), newFixture(t)
			bad, good := numbered("0s 503 ", n), numbered("job", 50)
			f.send(append(bad, good...)...)
			f.work(f.runner(app.endpoint(), 1))
			time.Sleep(within)
			require.Equal(t, 50, app.starts(good...))
			time.Sleep(time.Minute)
			require.Less(t, app.starts(bad[0]), 30)
			require.Empty(t, f.dead())
		})
	}
}

func TestAPauseNeitherEndsNorAwaitsARunningJob(t *testing.T) {
	for _, single := range []bool{false, true} {
		onFakeClock(t, func(t *testing.T) {
			app := newApplication(t, obey)
			group := client.GroupSpec{Lease: lease, SingleActiveConsumer: single}
			f := fixtureOn(t, nodetest.New(t), client.QueueSpec{}, group)
			short := numbered("100ms 200 ", 20)
			f.send(append([]string{"45s", "1s 503"}, short...)...)
			f.work(f.runner(app.endpoint(), 2))
			time.Sleep(20 * time.Second)
			require.Equal(t, 20, app.starts(short...))
			time.Sleep(30 * time.Second)
			f.finished()
			require.Equal(t, 1, app.starts("45s"))
			app.mu.Lock()
			defer app.mu.Unlock()
			require.Equal(t, 2, app.peak)
		})
	}
}

func TestAJobOfOneAndAHalfLeasesRunsOnce(t *testing.T) {
	onFakeClock(t, func(t *testing.T) {
		app, f := newApplication(t, obey), newFixture(t)
		job := fmt.Sprint(lease * 3 / 2)
		f.send(job)
		f.work(f.runner(app.endpoint(), 2))
		f.finished()
		require.Equal(t, 1, app.starts(job))
	})
}

func TestA429HoldsOnlyItsKey(t *testing.T) {
	onFakeClock(t, func(t *testing.T) {
		var refused atomic.Bool
		app := newApplication(t, func(w http.ResponseWriter, _ *http.Request, _ string) {
			if !refused.Swap(true) {
				w.Header().Set("Retry-After", "20")
				w.WriteHeader(http.StatusTooManyRequests)
			}
		})
		f := fixtureOn(t, nodetest.New(t), client.QueueSpec{}, client.GroupSpec{Fair: true})
		f.sendWithKey("a", "a1", "a2")
		f.sendWithKey("b", "b1")
		f.work(f.runner(app.endpoint(), 1))
		time.Sleep(19 * time.Second)
		require.Equal(t, []int{1, 0, 1}, []int{app.starts("a1"), app.starts("a2"), app.starts("b1")})
		app.await("a2")
		f.finished()
	})
}

// The application goes on with a job after the runner has hung up, and the key's next job starts beside it.
func TestTheTimeLimitFreesTheKey(t *testing.T) {
	onFakeClock(t, func(t *testing.T) {
		app := newApplication(t, func(_ http.ResponseWriter, _ *http.Request, body string) {
			if body == "stuck" {
				<-t.Context().Done()
			}
		})
		f := fixtureOn(t, nodetest.New(t), client.QueueSpec{KeyOrder: true}, client.GroupSpec{})
		f.sendWithKey("a", "stuck", "next")
		r := f.runner(app.endpoint(), 2)
		r.JobTimeout = 3 * time.Second
		f.work(r)
		time.Sleep(r.JobTimeout)
		require.Zero(t, app.starts("next"))
		app.await("next")
		require.Equal(t, []string{"the time limit of 3s has passed"}, f.dead())
	})
}

func TestAStopUsesNoAttempt(t *testing.T) {
	onFakeClock(t, func(t *testing.T) {
		app, f := newApplication(t, obey), newFixture(t)
		f.send("2s", "2s 500", "10m", "800ms 500", "waiting") // The fourth job fails just before the stop.
		stop := f.work(f.runner(app.endpoint(), 4))
		time.Sleep(time.Second)
		began := time.Now()
		stop()
		require.InDelta(t, 5, time.Since(began).Seconds(), 0.5)
		require.ElementsMatch(t, []string{"2s 500", "10m", "800ms 500", "waiting"}, f.ready())
		require.Zero(t, app.starts("waiting"))
	})
}

func TestTheRunnerWaitsForTheFleet(t *testing.T) {
	onFakeClock(t, func(t *testing.T) {
		app := newApplication(t, obey)
		f := fixtureOn(t, nodetest.New(t), client.QueueSpec{Partitions: 3}, client.GroupSpec{})
		f.Kill(1)
		stop := f.work(f.runner(app.endpoint(), 1))
		for _, job := range []string{"a", "b", "10m"} {
			time.Sleep(time.Minute)
			f.Start(1)
			f.send(job)
			app.await(job)
			time.Sleep(time.Second)
			f.Kill(1)
		}
		began := time.Now()
		stop()
		require.Less(t, time.Since(began), 10*time.Second, "the drain and 5 s")
		require.Contains(t, f.log.String(), "the hosts have not answered")
	})
}

func TestAnUnknownGroupEndsTheRunner(t *testing.T) {
	onFakeClock(t, func(t *testing.T) {
		app, f := newApplication(t, succeed), newFixture(t)
		r := f.runner(app.endpoint(), 1)
		r.Group = "typo"
		require.Equal(t, code.UnknownGroup, code.Of(r.Run(t.Context(), f.Client)).Code)
	})
}

func TestSecretsStayOutOfLogsAndReasons(t *testing.T) {
	onFakeClock(t, func(t *testing.T) {
		app, f := newApplication(t, func(w http.ResponseWriter, r *http.Request, body string) {
			w.WriteHeader(http.StatusBadRequest)
			fmt.Fprintln(w, r.URL, r.FormValue("t"), r.Header.Get("Authorization"), r.Header.Get("X-Key"), body)
		}), newFixture(t)
		f.work(f.runner(endpointOf(t, EndpointOptions{
			URL:        "http://me:secret-1@" + app.addr + "/jobs/secret-2?t=secret%2F3",
			HeaderFile: fileWith(t, "X-Key: secret-4"),
		}), 1))
		f.send("payload")
		f.WaitIdle("q", "g")
		want := strings.ReplaceAll("status 400: /jobs/*?t=* * Basic * * payload", "*", "[redacted]")
		require.Equal(t, []string{want}, f.dead())
		require.Equal(t, strings.TrimPrefix(want, "status 400: ")+"\n", f.job("q/0/1").History[0].Detail)
		app.kill()
		f.send("payload")
		fleettest.Await(t, func() bool { return strings.Contains(f.log.String(), "unavailable") })
		require.Contains(t, f.log.String(), "status 400")
		require.NotRegexp(t, "secret|payload", f.log.String())
	})
}

func TestMetrics(t *testing.T) {
	onFakeClock(t, func(t *testing.T) {
		app, f := newApplication(t, obey), newFixture(t)
		r := f.runner(app.endpoint(), 1)
		stop, err := ServeMetrics("127.0.0.1:2112", r.Metrics) // on the network in memory
		require.NoError(t, err)
		defer stop()
		f.send("a", "b", "0s 500")
		f.work(r)
		f.WaitIdle("q", "g")
		res, err := (&http.Client{Transport: app.endpoint().transport}).Get("http://127.0.0.1:2112/metrics")
		require.NoError(t, err)
		defer res.Body.Close()
		text, err := io.ReadAll(res.Body)
		require.NoError(t, err)
		require.Contains(t, string(text), `outcome="ack",queue="q"} 2`)
		require.Contains(t, string(text), `outcome="nack",queue="q"} 1`)
	})
}
