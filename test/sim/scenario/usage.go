//go:build sim && linux && amd64

package main

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"time"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/test/internal/rig"
)

// usage is what a feature knows of its queue. The body of each message is its id.
type usage struct {
	*users
	queue *queue
	name  string
	// ctx ends after the feature's last check.
	ctx context.Context
	// owed has the messages that a consumer must get, and done those that a consumer has begun to ack.
	owed, done idSet
}

type idSet map[int]bool

func (s idSet) sorted() []int { return slices.Sorted(maps.Keys(s)) }

func bodyOf(id int) []byte { return []byte(strconv.Itoa(id)) }

func idOf(body []byte) int {
	id, _ := strconv.Atoi(string(body)) // No message has the id 0.
	return id
}

func newUsage(u *users, name string) *usage {
	q := &queue{name: name}
	q.ctx, q.end = context.WithCancel(context.Background())
	return &usage{users: u, queue: q, name: name, ctx: q.ctx, owed: idSet{}, done: idSet{}}
}

// breach fails the run.
func (s *usage) breach(format string, args ...any) {
	s.fail("feature %s: %s", s.name, fmt.Sprintf(format, args...))
}

// finally repeats a check until it passes, and fails the run if that takes longer than a recovery.
func (s *usage) finally(what string, check func(context.Context) error) {
	s.within(recoveryTime, "feature "+s.name+": "+what, check)
}

// retrying is a group that never gives a message up.
func retrying() client.GroupSpec {
	return client.GroupSpec{Lease: 3 * sec, UnlimitedAttempts: true, Backoff: 200 * ms, BackoffCap: sec}
}

// declare creates the feature's queue with its group.
func (s *usage) declare(spec client.QueueSpec, g client.GroupSpec) {
	s.declareIn(s.client, s.name, spec, g)
}

func (s *usage) declareIn(c *client.Client, name string, spec client.QueueSpec, g client.GroupSpec) {
	if spec.Log {
		spec.RetainAge = 1000 * 24 * time.Hour
	}
	s.finally("no queue can be created", func(ctx context.Context) error {
		if err := c.EnsureQueue(ctx, name, spec); err != nil {
			return err
		}
		return c.EnsureGroup(ctx, name, group, g)
	})
	s.say("users", "%s exists: partitions %d, key order %v", name, spec.Partitions, spec.KeyOrder)
}

func (s *usage) oneOrTwo() uint32 { return pick[uint32](s.run, 1, 2) }

// every calls do with 1, 2 and so on, until the users are quiet.
func (s *usage) every(longestPause time.Duration, do func(n int)) {
	s.working.Go(func() {
		for n := 1; !s.quiet; n++ {
			do(n)
			for end := time.Now().Add(s.upTo(longestPause)); !s.quiet && time.Now().Before(end); {
				time.Sleep(min(time.Until(end), sec))
			}
		}
	})
}

// put publishes messages in one call. Those that are confirmed are owed.
func (s *usage) put(messages ...client.Message) (answers []client.Published, ok bool) {
	answers, err := s.client.Publish(s.ctx, s.name, messages...)
	for i, p := range answers {
		if s.detail("users", "%s message %s: %+v", s.name, messages[i].Body, p); p.Err == nil {
			s.count("total: acknowledged publishes")
			s.owed[idOf(messages[i].Body)] = true
		}
	}
	return answers, err == nil
}

// handed is a delivery that the fleet has started between asked and got.
type handed struct {
	*client.Delivery
	id         int
	asked, got time.Time
}

func (h handed) epoch() uint64 { return rig.EpochOf(h.Receipt) }

func (h handed) String() string {
	return fmt.Sprintf("message %d at %d/%d (epoch %d, lease %d, attempt %d)", h.id, h.Partition, h.Address, h.epoch(),
		rig.LeaseOf(h.Receipt), h.Attempt)
}

// take makes one receive.
func (s *usage) take(ctx context.Context, c *client.Client, group string, o client.ReceiveOptions) (all []handed) {
	asked := time.Now()
	got, err := c.Receive(ctx, s.name, group, o)
	if err != nil {
		s.detail("users", "%s/%s: receive: %v", s.name, group, err)
		time.Sleep(300 * ms)
	}
	for _, d := range got {
		all = append(all, handed{d, idOf(d.Body), asked, time.Now()})
		s.count("total: deliveries")
		s.detail("users", "%s/%s delivers %v", s.name, group, all[len(all)-1])
	}
	return all
}

// serve receives in the background until ctx ends, and handles each delivery in a goroutine of its own.
func (s *usage) serve(ctx context.Context, group string, o client.ReceiveOptions, handle func(handed)) {
	go func() {
		for ctx.Err() == nil {
			for _, h := range s.take(ctx, s.client, group, o) {
				go handle(h)
			}
		}
	}()
}

// outcomeOf returns the result of a settle of one receipt, and its error.
func outcomeOf(results []client.Settled, err error) (client.Settled, error) {
	if len(results) == 0 {
		return client.Settled{}, err
	}
	if results[0].Err != nil {
		err = results[0].Err
	}
	return results[0], err
}

// tookEffect says whether a settle of one receipt has done all that it was asked for.
func tookEffect(results []client.Settled, err error) bool {
	result, err := outcomeOf(results, err)
	return err == nil && !result.Already && result.Warning == ""
}

func (s *usage) ack(h handed) (client.Settled, error) {
	s.done[h.id] = true
	result, err := outcomeOf(s.client.Ack(s.ctx, s.name, h.Group, h.Receipt))
	s.detail("users", "%s: ack of %v: %v", s.name, h, err)
	return result, err
}

// awaitAll waits until have includes want.
func (s *usage) awaitAll(want, have idSet) {
	s.finally("G5: a message is lost or stuck", func(context.Context) error { return firstMissing(want, have) })
}

func firstMissing(want, have idSet) error {
	for _, id := range want.sorted() {
		if !have[id] {
			return fmt.Errorf("message %d", id)
		}
	}
	return nil
}

// awaitDone is the last check of a feature whose consumer must get every confirmed message.
func (s *usage) awaitDone() { s.awaitAll(s.owed, s.done) }

// awaitEnds waits until the group has finished all messages, and returns how they have ended.
func (s *usage) awaitEnds() (ends *tierqv1.GroupEnds) {
	s.finally("G5: a message is stuck", func(ctx context.Context) error {
		e, err := s.client.ExplainGroup(ctx, &tierqv1.ExplainGroupRequest{Queue: s.name, Group: group})
		if ends = e.GetEnds(); ends.GetUnfinished() > 0 {
			return fmt.Errorf("%v", e)
		}
		return err
	})
	return ends
}

// finish ends the consumers, and makes the checks that all features share: each message of a group is counted once
// (G11), and the replicas are equal (G7).
func (s *usage) finish() {
	s.queue.end()
	s.finally("the ends do not add up", func(ctx context.Context) error {
		groups, err := s.client.ListGroups(ctx, s.name)
		for _, g := range groups {
			e := g.Ends
			if e.Stored != e.Acked+e.Dead+e.Expired+e.Dropped+e.Removed+e.Skipped+e.Unfinished {
				return fmt.Errorf("group %s: %v", g.Name, e)
			}
		}
		return err
	})
	s.compareReplicas(s.queue)
}
