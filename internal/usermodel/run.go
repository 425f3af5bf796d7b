// Package usermodel checks a fleet against docs/reference/message-life.md, through the public API alone. Its one rule:
// an acknowledged message is delivered to every group that should have it, or is still listed, or was ended by an ack,
// by a removal that named it, or by a limit or time that the user set and that this message really passed (ends.go).
// Each group must also count each end under its right name (sum.go), and a confirmed command binds at once (race.go).
//
// The model is written from the docs and the .proto file, and must not borrow from the state machine: a belief that
// both share is a fault that neither finds.
//
// A story is one queue with random options and one user who does random things to the queue. An episode tells many
// stories side by side, in rounds. Between two rounds the clock jumps, and sometimes hosts restart.
//
// The verdict does not depend on the machine's speed. The time of an event is a span around the call that caused the
// event, and the model objects only to what is wrong for every time in the span. A story stops, as undecided, at a
// change whose outcome the fleet does not tell. The seed fixes options and choices, but not the fleet's timing, so a
// fault comes with the trace of its story.
package usermodel

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"sync"
	"time"
)

// Fleet is the fleet under test. Advance and Restart are called while no call is under way, and return when
// every full host runs its replica of every queue, or has a cold one.
type Fleet interface {
	// Addrs returns the API addresses of the full hosts.
	Addrs() []string
	// Client returns a client whose calls are those of the users' tenant.
	Client(http.RoundTripper) *http.Client
	// Metered creates a tenant with a quota of bytes, and returns a function like Client for that tenant.
	Metered(tenant string, maxBytes int) func(http.RoundTripper) *http.Client
	// Namesake creates a queue in another tenant, and fails the test if the episode touches that queue.
	Namesake(queue string)
	// Now returns the time of all hosts.
	Now() time.Time
	// Advance lets time pass for all hosts at once.
	Advance(time.Duration)
	// Restart stops some or all hosts and starts them again.
	Restart(*rand.Rand)
	// Apply, Save, Restore and Delete do what the commands do, by the calls of a client.
	Apply(c *http.Client, definitions string) error
	Save(c *http.Client, queues []string) (dir string, err error)
	Restore(c *http.Client, dir string) error
	Delete(c *http.Client, queue string) error
	// Logf writes to the log of the test.
	Logf(format string, args ...any)
}

const (
	stories = 24 // of an episode
	// tightStories are as many more of two kinds: a work queue with a small limit, and one of a tenant with a quota.
	tightStories = 3
	// scheduleStories are as many more about a schedule.
	scheduleStories = 4
	quotaBytes      = 64 << 10
	rounds          = 12
	stepsPerRound   = 8
	// roundTime is the least real time of a round. The fleet's housekeeping gets the chance to do harm in that time;
	// no verdict relies on it.
	roundTime = 400 * time.Millisecond
)

// Episode runs one episode on an empty fleet. The error joins the first fault of each story.
func Episode(ctx context.Context, fleet Fleet, seed uint64) (Counts, error) {
	link := dial(ctx, fleet, fleet.Client)
	defer link.hangUp()
	all := make([]*story, stories)
	for i := range all {
		all[i] = newStory(*link, fmt.Sprint("story-", i), rand.New(rand.NewPCG(seed, uint64(i)+1)), false)
		fleet.Namesake(all[i].queue)
	}
	for i := range uint64(tightStories) {
		name := fmt.Sprint("tight-", i)
		limited := newStory(*link, name, rand.New(rand.NewPCG(seed, 100+i)), false)
		limited.options = tightOptions(limited.random, 6+limited.random.Uint64N(6))
		metered := newStory(*dial(ctx, fleet, fleet.Metered(name, quotaBytes)), name+"-quota",
			rand.New(rand.NewPCG(seed, 200+i)), false)
		metered.options, metered.quota = tightOptions(metered.random, 0), quotaBytes
		defer metered.hangUp()
		all = append(all, limited, metered)
	}
	for i := range uint64(scheduleStories) {
		s := newStory(*link, fmt.Sprint("timed-", i), rand.New(rand.NewPCG(seed, 300+i)), false)
		all = append(all, s.withAlmanac())
	}
	for i, b := range broadStories {
		s := newStory(*link, fmt.Sprint("broad-", i), rand.New(rand.NewPCG(seed, 400+uint64(i))), true)
		if s.options = broadOptions(s.random, b.log, b.keyOrder, b.drops); b.quota {
			s.quota = 4 * quotaBytes
			s.link = *dial(ctx, fleet, fleet.Metered(s.queue, s.quota))
			defer s.hangUp()
		}
		all = append(all, s)
	}
	restores := dial(ctx, fleet, fleet.Metered("restores", 0))
	defer restores.hangUp()
	for _, s := range all {
		s.restores = *restores
	}
	random := rand.New(rand.NewPCG(seed, 0))
	restartAt, idleAt := random.IntN(rounds), rounds/2+random.IntN(rounds/2)
	together(all, (*story).begin)
	for _, s := range all[:stories] {
		if s.letterQueue != "" {
			fleet.Namesake(s.letterQueue)
		}
	}
	for round := range rounds {
		least := time.After(roundTime)
		if cooling, ok := fleet.(Cooling); ok && (round == restartAt || round == idleAt || random.IntN(4) == 0) {
			quietRound(cooling, all)
		} else {
			together(all, (*story).round)
		}
		<-least
		jump := pick(random, minutes(2, 7, 7, 16, 16, 45)...)
		if round == idleAt {
			jump = time.Duration(3+random.IntN(100)) * time.Hour
		}
		fleet.Advance(jump)
		if round == restartAt {
			for _, s := range all {
				s.hangUp()
			}
			restores.hangUp()
			fleet.Restart(random)
			together(all, func(s *story) error { s.note("hosts have restarted"); return s.auditSums(false) })
		}
	}
	together(all, (*story).finish)

	var counts Counts
	var faults []error
	for _, s := range all {
		counts.Add(s.counts())
		if errors.Is(s.err, errUndecided) {
			fleet.Logf("%s is undecided: %v", s.queue, s.err)
		} else if s.err != nil {
			faults = append(faults, s.report())
		}
	}
	return counts, errors.Join(faults...)
}

// together takes a step in every story that has not stopped.
func together(all []*story, step func(*story) error) {
	var running sync.WaitGroup
	for _, s := range all {
		if s.err == nil {
			running.Go(func() { s.err = step(s) })
		}
	}
	running.Wait()
}

func pick[T any](random *rand.Rand, of ...T) T { return of[random.IntN(len(of))] }

func minutes(each ...time.Duration) []time.Duration {
	for i := range each {
		each[i] *= time.Minute
	}
	return each
}

func ms(d time.Duration) uint64 { return uint64(d.Milliseconds()) }

func duration(ms uint64) time.Duration { return time.Duration(ms) * time.Millisecond }
