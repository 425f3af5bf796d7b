//go:build linux && integration

package fault

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/test/internal/account"
	"github.com/tierq/tierq/test/internal/rig"
)

// placement names the hosts of a partition's leader and of its group's home.
type placement struct{ leader, home uint64 }

// grayQueue is a queue with one group, one producer, one consumer and an account.
type grayQueue struct {
	f       *rig.Fleet
	name    string
	kind    userKind
	places  []placement // by partition
	account *account.Account

	stopProducer, stopConsumer func()
	lastFailure                atomic.Value // a string, for the message of a failed test
}

// newGrayQueue describes a queue with a partition for each placement. A name such as go-l1h2 says that the Go client
// uses a partition with the leader at host 1 and the home at host 2.
func newGrayQueue(f *rig.Fleet, kind userKind, places ...placement) *grayQueue {
	q := &grayQueue{f: f, name: kind.name, kind: kind, places: places, account: account.New()}
	for _, p := range places {
		q.name += fmt.Sprintf("-l%dh%d", p.leader, p.home)
	}
	q.lastFailure.Store("none")
	return q
}

// create creates the queue and its group.
func (q *grayQueue) create(c *client.Client) error {
	ctx, cancel := context.WithTimeout(q.f.T.Context(), rig.ReadyWithin)
	defer cancel()
	_, err := c.CreateQueue(ctx, &tierqv1.CreateQueueRequest{Name: q.name, Partitions: uint32(len(q.places))})
	if err != nil {
		return err
	}
	_, err = c.CreateGroup(ctx, &tierqv1.CreateGroupRequest{Queue: q.name, Name: rig.SQSGroup,
		HomeHost: q.places[0].home, Config: &tierqv1.GroupConfig{LeaseMs: 5000, MaxAttempts: 100}})
	return err
}

// produce publishes one message after the other. A failed message is not repeated.
func (q *grayQueue) produce(publish func(ctx context.Context, key string, body []byte) client.Published) {
	var id uint64
	q.stopProducer = q.repeat(func(stopped context.Context) {
		next := time.After(userPace)
		ctx, cancel := context.WithTimeout(q.f.T.Context(), userTimeout)
		defer cancel()
		id++
		body := account.BodyOf(id, []byte(q.name))
		q.account.Sending(id, body)
		answer := publish(ctx, strconv.FormatUint(id, 10), body)
		q.account.Answered(id, answer)
		if answer.Err != nil {
			q.lastFailure.Store("publish: " + answer.Err.Error())
		}
		select {
		case <-next:
		case <-stopped.Done():
		}
	})
}

// consume calls receiveAndAck again and again.
func (q *grayQueue) consume(receiveAndAck func(context.Context) error) {
	q.stopConsumer = q.repeat(func(stopped context.Context) {
		ctx, cancel := context.WithTimeout(stopped, userTimeout)
		defer cancel()
		if err := receiveAndAck(ctx); err != nil && stopped.Err() == nil {
			q.lastFailure.Store("consume: " + err.Error())
			<-time.After(userPace)
		}
	})
}

// repeat calls step until stop is called or the test ends.
func (q *grayQueue) repeat(step func(stopped context.Context)) (stop func()) {
	ctx, cancel := context.WithCancel(q.f.T.Context())
	var running sync.WaitGroup
	running.Go(func() {
		for ctx.Err() == nil {
			step(ctx)
		}
	})
	stop = func() { cancel(); running.Wait() }
	q.f.T.Cleanup(stop)
	return stop
}

// place asks for the moves that the placements need, and returns nil only if none was needed.
func (q *grayQueue) place(c *client.Client) error {
	ctx, cancel := context.WithTimeout(q.f.T.Context(), rig.CallTime)
	defer cancel()
	described, err := q.f.Describe(q.name)
	if err != nil {
		return err
	}
	homes := described.Groups
	if len(homes) == 1 && len(q.places) > 1 {
		homes = homes[0].Partitions
	}
	if len(homes) != len(q.places) {
		return fmt.Errorf("%s: the group is in %d partitions", q.name, len(homes))
	}
	var moves []error
	for i, want := range q.places {
		if p := described.Partitions[i]; p.LeaderHost != want.leader {
			err := c.MoveLeader(ctx, p.Shard, want.leader)
			moves = append(moves, fmt.Errorf("%s: host %d leads; the move: %v", q.name, p.LeaderHost, err))
		}
		if home := homes[i].HomeHost; home != want.home {
			_, err := c.MoveGroup(ctx, q.name, rig.SQSGroup, want.home, uint32(i))
			moves = append(moves, fmt.Errorf("%s: host %d is the home; the move: %v", q.name, home, err))
		}
	}
	return errors.Join(moves...)
}

// awaitFlow waits until the users have published and acked more messages, and until each partition has finished a
// message that it had not stored before. It asks the given hosts about the partitions.
func (q *grayQueue) awaitFlow(more int, hosts []*rig.Host) error {
	deadline := time.Now().Add(rig.ReadyWithin)
	published, acked := q.account.Counts()
	if err := rig.Poll(time.Until(deadline), func() error {
		if p, a := q.account.Counts(); p < published+more || a < acked+more {
			return fmt.Errorf("%s: %d publishes and %d acks in %v; the last failure: %s", q.name, p-published,
				a-acked, rig.ReadyWithin, q.lastFailure.Load())
		}
		return nil
	}); err != nil {
		return err
	}
	stored, _ := q.partitionCounts(hosts)
	return rig.Poll(time.Until(deadline), rig.Sparingly(func() error {
		_, finished := q.partitionCounts(hosts)
		for i := range q.places {
			if finished[i] <= stored[i] {
				return fmt.Errorf("%s: partition %d had %d messages, and has acks of %d; the last failure: %s", q.name,
					i, stored[i], finished[i], q.lastFailure.Load())
			}
		}
		return nil
	}))
}

// partitionCounts returns how many messages of each partition the group has got and acked. A cut-off replica is
// behind, so the greatest count of any host is taken.
func (q *grayQueue) partitionCounts(hosts []*rig.Host) (assigned, acked []uint64) {
	assigned, acked = make([]uint64, len(q.places)), make([]uint64, len(q.places))
	for _, h := range hosts {
		stats, err := h.Stats(q.name)
		if err != nil {
			q.lastFailure.Store("stats: " + err.Error())
			continue
		}
		for i, p := range stats.Partitions {
			for _, g := range p.Groups {
				assigned[i], acked[i] = max(assigned[i], g.Counters.Assigned), max(acked[i], g.Counters.Acked)
			}
		}
	}
	return assigned, acked
}

// verify waits until the group has acked all that the stopped producer has published, and checks the account.
func (q *grayQueue) verify() {
	t := q.f.T
	acknowledged, _ := q.account.Counts()
	rig.Eventually(t, rig.ReadyWithin, "the group of "+q.name+" has acked everything", rig.Sparingly(func() error {
		g, err := q.f.Group(q.name, rig.SQSGroup)
		if err == nil && (g.Unfinished != 0 || g.Acked < uint64(acknowledged)) {
			return fmt.Errorf("%d acknowledged, %d acked, %d unfinished", acknowledged, g.Acked, g.Unfinished)
		}
		return err
	}))
	q.stopConsumer()
	q.account.VerifyPart(t, q.name)
}
