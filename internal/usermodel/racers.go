package usermodel

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"

	pb "github.com/tierq/tierq/queue/api/tierq/v1"
)

// Lagging is a Fleet in which a host's replicas can fall behind. A home that hears of a command before its caller does
// would pass any race.
type Lagging interface {
	Fleet
	// Lag delays the log entries that some full host gets by some tens of milliseconds, and ends the last delay.
	Lag(*rand.Rand)
}

// racerQueues are the queues of an episode of races. Those without key order grow.
var racerQueues = []struct {
	partitions uint32
	mode       pb.QueueMode
	ordering   pb.Ordering
}{
	{partitions: 1},
	{partitions: 2, mode: pb.QueueMode_QUEUE_MODE_LOG},
	{partitions: 3, ordering: pb.Ordering_ORDERING_KEY},
}

// RaceCounts say how much an episode of races has checked.
type RaceCounts struct {
	Races, Messages int
	Confirmed, Late int // commands
	Growths         int
	Undecided       int // queues that stopped at an unknown outcome
}

// Add adds other to c.
func (c *RaceCounts) Add(other RaceCounts) {
	c.Races += other.Races
	c.Messages += other.Messages
	c.Confirmed += other.Confirmed
	c.Late += other.Late
	c.Growths += other.Growths
	c.Undecided += other.Undecided
}

func (c RaceCounts) String() string {
	return fmt.Sprintf("races=%d messages=%d confirmed=%d late=%d growths=%d undecided=%d",
		c.Races, c.Messages, c.Confirmed, c.Late, c.Growths, c.Undecided)
}

// RaceEpisode checks that a confirmed command binds from its answer on, and that a late one says so. Each queue runs
// one race for each kind of command. The fleet is empty, and its full hosts have the first ids. The error joins the
// first fault of each queue.
func RaceEpisode(ctx context.Context, fleet Lagging, seed uint64) (RaceCounts, error) {
	link := dial(ctx, fleet, fleet.Client)
	defer link.hangUp()
	var all []*racer
	for i, q := range racerQueues {
		r := &racer{partitions: q.partitions,
			story: newStory(*link, fmt.Sprint("race-", i), rand.New(rand.NewPCG(seed, uint64(i)+1)), false)}
		r.options, r.plan = &pb.QueueOptions{Mode: q.mode, Ordering: q.ordering}, r.random.Perm(len(orders))
		all = append(all, r)
	}
	each := func(step func(*racer) error) {
		var running sync.WaitGroup
		for _, r := range all {
			if r.err == nil {
				running.Go(func() { r.err = step(r) })
			}
		}
		running.Wait()
	}
	random := rand.New(rand.NewPCG(seed, 0))
	restartAt := random.IntN(len(orders))
	each((*racer).create)
	for round := range orders {
		if cooling, ok := fleet.(Cooling); ok && round%3 == 0 {
			cooling.Rest()
		}
		if round == restartAt {
			link.hangUp()
			fleet.Restart(random)
		}
		fleet.Lag(random)
		each(func(r *racer) error { return r.run(orders[r.plan[round]]) })
	}
	fleet.Lag(random)
	each((*racer).deleteQueue)

	var counts RaceCounts
	var faults []error
	for _, r := range all {
		if counts.Add(r.counts); errors.Is(r.err, errUndecided) {
			counts.Undecided++
			fleet.Logf("%s is undecided: %v", r.queue, r.err)
		} else if r.err != nil {
			faults = append(faults, r.report())
		}
	}
	return counts, errors.Join(faults...)
}

// create creates the queue with two groups, of which at least one has a filter.
func (r *racer) create() error {
	a := r.newActor(r.random)
	_, err := repeatable(&a.link, api.CreateQueue,
		&pb.CreateQueueRequest{Name: r.queue, Options: r.options, Partitions: r.partitions})
	if err != nil {
		return err
	}
	r.teams = []*team{{name: "wide", choice: pick(r.random, choice{}, choices[1])},
		{name: "narrow", choice: pick(r.random, choices...)}}
	for _, t := range r.teams {
		t.deleted = true
		if err := a.renewTeam(t); err != nil {
			return err
		}
	}
	return a.publishBacklog()
}
