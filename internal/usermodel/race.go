package usermodel

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	pb "github.com/tierq/tierq/queue/api/tierq/v1"
)

// In a *race*, an operator gives one kind of command (race_orders.go) while consumers receive and a producer publishes.
// All users take the numbers of their calls from one counter, so the verdict (race_judge.go) knows which call had its
// answer before another began, and needs no clock. A race ends when each group has finished all its messages.

const (
	// raceTime is about how long the producer publishes in a race.
	raceTime = 100 * time.Millisecond
	// mostPartitions is where a queue stops growing.
	mostPartitions = 4
	// longPoll is short, so that receives both wait through a command and begin just after it.
	longPoll = 30 * time.Millisecond
)

// racer is one queue and its users. Of its story it uses the link, the random numbers, the options and the trace.
type racer struct {
	*story
	partitions uint32 // that are open
	growing    bool
	plan       []int // the orders of its races, by index
	teams      []*team
	counts     RaceCounts
	ticks      atomic.Int64

	mu      sync.Mutex // guards the trace and the fields below while a race runs
	entries []*entry   // of the current race
	effects []effect   // of its confirmed commands
}

// team is a group with its consumers.
type team struct {
	name    string
	choice  choice
	next    *choice // that a command of this race has set
	deleted bool
	tally   tally // of the races that have ended
}

// entry is a message in a race.
type entry struct {
	message
	partition uint32
	dedupID   string
	dueAt     time.Time
	stored    interval // the publish
	received  map[*team][]interval
	acked     map[*team]interval
	// mayBeAcked says that an ack has met the deletion of its group, and that the fleet cannot tell which came first.
	mayBeAcked bool
}

// interval holds the numbers of the beginning and the end of a call.
type interval struct{ began, ended int64 }

func (i interval) before(other interval) bool { return i.ended < other.began }

func (e *entry) String() string { return fmt.Sprintf("%s (%d/#%d)", e.body, e.partition, e.address) }

// actor is one goroutine of a race.
type actor struct {
	link
	r      *racer
	random *rand.Rand
}

// part is what an actor does.
type part func(*actor) error

// newActor must be called by one goroutine at a time.
func (r *racer) newActor(random *rand.Rand) *actor {
	a := &actor{link: r.link, r: r, random: rand.New(rand.NewPCG(random.Uint64(), 0))}
	a.turn = a.random.IntN(len(a.hosts))
	return a
}

// together runs some parts of a race side by side, each with an actor of its own.
func (a *actor) together(parts ...part) error {
	var running sync.WaitGroup
	faults := make([]error, len(parts))
	for i, play := range parts {
		other := a.r.newActor(a.random)
		running.Go(func() { faults[i] = play(other) })
	}
	running.Wait()
	return errors.Join(faults...)
}

func (a *actor) sleepUpTo(d time.Duration) { time.Sleep(time.Duration(a.random.Int64N(int64(d)))) }

func (r *racer) locked(do func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	do()
}

func (r *racer) log(at interval, format string, args ...any) {
	r.locked(func() { r.note("[%d-%d] %s", at.began, at.ended, fmt.Sprintf(format, args...)) })
}

// timed makes a call that changes something, and returns its numbers.
func timed[Q, A any](a *actor, m method[Q, A], request *Q) (*A, interval, error) {
	a.turn++
	at := interval{began: a.r.ticks.Add(1)}
	answer, err := call(&a.link, m, request, false)
	at.ended = a.r.ticks.Add(1)
	if len(a.refusals) > 0 {
		a.r.log(at, "%T was repeated after %d refusals: %v", request, len(a.refusals), a.refusals[0])
	}
	if err != nil {
		a.r.log(at, "%v", err)
	} else {
		a.r.log(at, "%T{%v}: %.160s", request, request, fmt.Sprint(answer))
	}
	return answer, at, err
}

// run runs one race, and publishes the backlog of the next one, which may have to survive a restart.
func (r *racer) run(o order) error {
	a := r.newActor(r.random)
	r.trace = r.trace[max(len(r.trace)-20, 0):]
	r.note("race: %s, with %d partitions", o.name, r.partitions)
	for _, t := range r.teams {
		if err := a.moveHome(t); err != nil {
			return err
		}
	}
	if err := a.mayGrow(); err != nil {
		return err
	}
	command, err := o.prepare(a)
	if err != nil {
		return err
	}
	var over atomic.Bool
	parts := []part{func(a *actor) error {
		defer over.Store(true)
		return a.together(command, (*actor).produce, func(a *actor) error { return a.disturb(o) })
	}}
	for _, t := range slices.Concat(r.teams, r.teams) {
		parts = append(parts, func(a *actor) (err error) {
			for err == nil && !over.Load() {
				err = a.consume(t, 1, longPoll)
				a.sleepUpTo(longPoll)
			}
			return err
		})
	}
	if err := a.together(parts...); err != nil {
		return err
	}
	if err := a.conclude(); err != nil {
		return err
	}
	return a.publishBacklog()
}

// disturb sometimes moves a home during the race.
func (a *actor) disturb(o order) error {
	if o.fencesHomes || a.random.IntN(3) != 0 {
		return nil
	}
	a.sleepUpTo(raceTime)
	return a.moveHome(pick(a.random, a.r.teams...))
}

// moveHome moves a group's home in the first partition, or in all, so that homes are also on followers.
func (a *actor) moveHome(t *team) error {
	_, _, err := timed(a, api.MoveGroup, &pb.MoveGroupRequest{Queue: a.r.queue, Name: t.name,
		Partition: pick(a.random, nil, new(uint32)), ToHost: uint64(1 + a.random.IntN(len(a.hosts)))})
	return err
}

// mayGrow sometimes starts to add a partition, so that the race meets some phase of the growth.
func (a *actor) mayGrow() error {
	r := a.r
	if r.options.Ordering == pb.Ordering_ORDERING_KEY || r.partitions == mostPartitions || a.random.IntN(3) != 0 {
		return nil
	}
	_, _, err := timed(a, api.GrowQueue, &pb.GrowQueueRequest{Queue: r.queue, Partitions: r.partitions + 1})
	r.growing = true
	a.sleepUpTo(pick(a.random, raceTime, 5*raceTime, 20*raceTime))
	return err
}

// openPartitions waits for the end of a growth, and returns the number of partitions.
func (a *actor) openPartitions() (uint32, error) {
	r := a.r
	if !r.growing {
		return r.partitions, nil
	}
	return r.partitions + 1, a.await("the growth ends", func() (bool, error) {
		list, err := repeatable(&a.link, api.ListGrowths, &pb.ListGrowthsRequest{Queue: r.queue})
		return len(list.GetGrowths()) == 0, err
	})
}

// await asks, less and less often, until the fleet has reached a state.
func (a *actor) await(what string, reached func() (bool, error)) error {
	for began := a.clock(); ; {
		if done, err := reached(); done || err != nil {
			return err
		}
		waited := a.clock().Sub(began)
		if waited > patience {
			return fmt.Errorf("never seen: %s", what)
		}
		time.Sleep(pollEvery + waited/2)
	}
}
