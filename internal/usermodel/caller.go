package usermodel

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	pb "github.com/tierq/tierq/queue/api/tierq/v1"
)

const (
	callerGroup = "callers"
	// longLease outlasts an episode.
	longLease = 11 * time.Hour
)

var callerKeys = []string{"a", "b", "c", "d", "e", "f"}

// caller is a user whose one group calls a service for each message. Of its story it uses the link, the queue's options
// and the trace.
type caller struct {
	*story
	service    service
	partitions uint32
	jobs       []*job // unfinished
	lifted     int
}

// job is one message.
type job struct {
	key, body string
	due       span
	receipt   string // while its request is under way
}

// newCaller takes the limits from the bits of n, so that each is met alone and with the others.
func newCaller(l link, n int, random *rand.Rand) *caller {
	c := &caller{story: newStory(l, fmt.Sprint("caller-", n), random, false),
		partitions: []uint32{1, 3}[n>>3&1]}
	c.options = &pb.QueueOptions{Ordering: pick(random, pb.Ordering_ORDERING_NONE, pb.Ordering_ORDERING_KEY)}
	rate := func(count uint32) *pb.Rate {
		period := pick(random, time.Second, 10*time.Minute, 10*time.Minute, time.Hour)
		return &pb.Rate{Count: count, PeriodMs: ms(period), Burst: 1 + random.Uint32N(2*count)}
	}
	limits := &pb.Limits{}
	if n&1 != 0 {
		limits.Rate = rate(4)
	}
	if n&2 != 0 {
		limits.RatePerKey = rate(1)
	}
	if n&4 != 0 {
		limits.MaxInFlightPerKey = 1 + random.Uint32N(2)
	}
	c.service = newService(limits)
	return c
}

func (c *caller) create() error {
	c.note("create queue {%v} with %d partitions and the limits {%v}", c.options, c.partitions, c.service.limits)
	_, err := repeatable(&c.link, api.CreateQueue,
		&pb.CreateQueueRequest{Name: c.queue, Options: c.options, Partitions: c.partitions})
	if err != nil {
		return err
	}
	config := &pb.GroupConfig{Limits: c.service.limits, Fair: !c.keyOrder(), LeaseMs: ms(lease)}
	_, err = repeatable(&c.link, api.CreateGroup,
		&pb.CreateGroupRequest{Queue: c.queue, Name: callerGroup, Config: config})
	return err
}

func (c *caller) keyOrder() bool { return c.options.Ordering == pb.Ordering_ORDERING_KEY }

// takeSteps ends with any kind of step, so that a kill can follow each kind at once.
func (c *caller) takeSteps() error {
	steps := []func() error{pick(c.random, c.listHolds, c.lift, c.addJobs), c.addJobs, c.callService}
	for range 3 {
		steps = append(steps, pick(c.random, c.callService, c.callService, c.endRequests, c.listHolds, c.lift, c.move))
	}
	for _, step := range steps {
		c.turn++
		if err := step(); err != nil {
			return err
		}
	}
	return nil
}

func (c *caller) addJobs() error {
	request := &pb.PublishRequest{Queue: c.queue}
	for range 8 {
		c.serial++
		j := &job{key: pick(c.random, callerKeys...), body: fmt.Sprint(c.serial)}
		c.jobs = append(c.jobs, j)
		request.Messages = append(request.Messages, &pb.OutMessage{Key: []byte(j.key), Body: []byte(j.body)})
	}
	answer, err := call(&c.link, api.Publish, request, false)
	for _, result := range answer.GetResults() {
		if result.Code != 0 {
			return fmt.Errorf("%w: %v", errUndecided, result)
		}
	}
	return err
}

// owedJob returns a job that nothing may keep back, or nil.
func (c *caller) owedJob() *job {
	now, blocked := c.now(), map[string]bool{}
	for _, j := range c.jobs {
		if !blocked[j.key] && j.receipt == "" && j.due.before(now) && c.service.welcomes(j.key, now) {
			return j
		}
		blocked[j.key] = c.keyOrder()
	}
	return nil
}

// callService takes all that the fleet gives, and waits for all that it owes.
func (c *caller) callService() error {
	for since := c.clock(); ; {
		asked := c.clock()
		answer, err := call(&c.link, api.Receive, &pb.ReceiveRequest{Queue: c.queue, Group: callerGroup, Forward: true,
			MaxMessages: pick[uint32](c.random, 1, 3, 100), WaitMs: new(pick[uint32](c.random, 0, 300))}, false)
		switch j := c.owedJob(); {
		case err != nil:
			return err
		case len(answer.Messages) > 0:
			if err := c.beginRequests(answer.Messages, request{from: asked, to: c.clock()}); err != nil {
				return err
			}
			since = c.clock()
		case j == nil:
			return nil
		case asked.Sub(since) > patience:
			why, _ := repeatable(&c.link, api.ExplainGroup, // only adorns the fault
				&pb.ExplainGroupRequest{Queue: c.queue, Group: callerGroup, Key: []byte(j.key)})
			return fmt.Errorf("withheld: job %s of %q does not come; the fleet says %q", j.body, j.key, why.GetText())
		default:
			time.Sleep(pollEvery + asked.Sub(since)/8)
		}
	}
}

// beginRequests shows the service a whole answer, and then settles each message or records its lease.
func (c *caller) beginRequests(messages []*pb.Message, r request) error {
	var begun []*job
	for _, m := range messages {
		r.partition, r.epoch = m.Partition, epochOf(m.Receipt)
		c.note("receive job %s of %q partition=%d epoch=%d", m.Body, m.Key, r.partition, r.epoch)
		at := slices.IndexFunc(c.jobs, func(j *job) bool { return j.body == string(m.Body) })
		if at < 0 || c.jobs[at].receipt != "" || c.during.before(c.jobs[at].due) {
			return fmt.Errorf("job %s comes, though it is finished, under way or delayed", m.Body)
		}
		j := c.jobs[at]
		j.receipt = m.Receipt
		if err := c.service.begin(j.key, r); err != nil {
			return fmt.Errorf("job %s comes, though %w", j.body, err)
		}
		begun = append(begun, j)
	}
	for _, j := range begun {
		if err := c.settleJob(j, pick(c.random, ack, ack, ack, ack, ack, ack, release, extend, putOff)); err != nil {
			return err
		}
	}
	return nil
}

func (c *caller) endRequests() error {
	for _, j := range slices.Clone(c.jobs) {
		if j.receipt != "" {
			if err := c.settleJob(j, pick(c.random, ack, ack, putOff)); err != nil {
				return err
			}
		}
	}
	return nil
}

func (c *caller) settleJob(j *job, v verb) error {
	var length time.Duration
	var scope string
	switch v {
	case extend:
		length = longLease
	case putOff:
		length, scope = pick(c.random, minutes(3, 12, 40)...), pick(c.random, "key", "key", "group")
		c.note("hold the %s for %v", scope, length)
	}
	c.note("%s job %s of %q", v, j.body, j.key)
	answer, err := c.send(&group{name: callerGroup}, v, []string{j.receipt}, length, scope)
	switch {
	case err != nil:
		return err
	case answer.Results[0].Code != 0: // Nothing is promised about a delivery whose home has gone before its settle.
		return fmt.Errorf("%w: %v", errUndecided, answer.Results[0])
	case v == extend:
		return nil
	case v == release:
		j.receipt = ""
	case v == ack:
		c.jobs = slices.DeleteFunc(c.jobs, func(other *job) bool { return other == j })
	default:
		held := map[string]string{"key": j.key, "group": wholeGroup}[scope]
		j.receipt, j.due = "", c.during.add(length)
		c.service.holds[held] = c.service.holds[held].orLater(j.due)
	}
	c.service.end(j.key)
	return nil
}

func (c *caller) listHolds() error {
	request := &pb.ListHoldsRequest{Queue: c.queue, Group: callerGroup, Limit: c.random.Uint32N(3)}
	var list []*pb.Hold
	for began := c.clock(); ; {
		page, err := repeatable(&c.link, api.ListHolds, request)
		if err != nil {
			return err
		}
		if list = append(list, page.Holds...); page.NextPosition == 0 {
			c.note("the holds are %v", list)
			return c.service.checkHolds(list, between(began, c.clock()))
		}
		request.FromPartition, request.FromPosition = page.NextPartition, page.NextPosition
	}
}

// lift lifts one of the holds, or all. The released messages keep their delays.
func (c *caller) lift() error {
	held := slices.DeleteFunc(append([]string{wholeGroup}, callerKeys...), func(key string) bool {
		return c.service.holds[key].before(c.now())
	})
	request := &pb.LiftHoldsRequest{Queue: c.queue, Group: callerGroup, All: len(held) == 0 || c.oneIn(4)}
	if !request.All {
		held = []string{pick(c.random, held...)}
		request.Key, request.WholeGroup = []byte(held[0]), held[0] == wholeGroup
	}
	answer, err := call(&c.link, api.LiftHolds, request, false)
	c.note("lift {%v}: {%v}", request, answer)
	for _, key := range held {
		delete(c.service.holds, key)
		c.lifted++
	}
	return err
}

func (c *caller) move() error {
	request := &pb.MoveGroupRequest{Queue: c.queue, Name: callerGroup,
		Partition: new(c.random.Uint32N(c.partitions)), ToHost: uint64(1 + c.random.IntN(len(c.hosts)))}
	c.note("move {%v}", request)
	_, err := call(&c.link, api.MoveGroup, request, false)
	return err
}
