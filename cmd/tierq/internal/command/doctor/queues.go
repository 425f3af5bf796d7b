package doctor

import (
	"cmp"
	"context"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/tierq/tierq/cmd/tierq/internal/cli"
	"github.com/tierq/tierq/node/api"
	"github.com/tierq/tierq/node/backup"
	"github.com/tierq/tierq/node/doctor"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/queue/code"
)

const (
	// queuesAtOnce is the number of queues that the doctor reads concurrently.
	queuesAtOnce = 16
	// digestsAtOnce is the number of concurrent digest requests. It is lower than queuesAtOnce, because a digest reads
	// a whole partition.
	digestsAtOnce = 4
	// queueTimeout is the time limit for reading one queue, not counting its digests. --timeout replaces it.
	queueTimeout = 5 * time.Second
)

// examinedQueue identifies a queue for the checks of /stats, by its name including the tenant, and by its id.
type examinedQueue struct {
	fullName string
	id       uint64
}

// queueReading holds the data that the doctor has fetched about one queue.
type queueReading struct {
	// queue is nil if even the lookup of the queue's partitions failed.
	queue *tierqv1.Queue
	// err is the error from reading the queue's details, if any. The field stalled is true if a partition already
	// lacked a working leader, which then explains that error.
	err     error
	stalled bool

	groups       []*tierqv1.Group
	growths      []*tierqv1.Growth
	growthsKnown bool
	partitions   []partitionReading
}

// examineQueues checks the named queues of c's tenant, or all of its queues if names is empty. A queue that cannot be
// read becomes a finding, and the other queues are still checked. The returned error is that of the first unreadable
// queue.
func examineQueues(
	ctx context.Context, a *cli.App, c *client.Client, d *examination, names []string,
) (found []examinedQueue, readErr error) {
	all := len(names) == 0
	if all {
		for q, err := range c.Queues(ctx, &tierqv1.ListQueuesRequest{SkipCold: d.skipCold}) {
			if err != nil {
				d.check("queues", "", false, resultFail, "the queues cannot be listed: %v", err)
				return nil, err
			}
			names = append(names, q.Name)
		}
	}
	groups := knownGroups{}
	for i, r := range readQueues(ctx, a, c, d, names) {
		name := names[i]
		groups[name] = r.groups
		gone := code.Is(r.err, code.UnknownQueue)
		switch {
		case r.err == nil || all && gone: // A queue that was deleted after the doctor listed it is not a fault.
		case r.stalled && !gone:
			d.Stalled(func() {
				d.check("groups", name, false, resultFail, "not examined, because a partition is stalled")
			}, r.queue.Partitions...)
		default:
			d.check("queues", name, false, resultFail, "not examined: %v", r.err)
			readErr = cmp.Or(readErr, r.err)
		}
		if r.queue != nil && !gone {
			d.checkQueue(a.Tenant, r)
			found = append(found, examinedQueue{backup.FullName(a.Tenant, name), r.queue.Id})
		}
	}
	ctx, cancel := context.WithTimeout(ctx, a.TimeoutOr(queueTimeout))
	defer cancel()
	d.Loops(a.Tenant, names, func(queue string) []*tierqv1.Group {
		if !d.grants.Allow(api.RoleConsume, queue) {
			return nil
		}
		return groups.of(ctx, c, queue)
	})
	return found, readErr
}

// readQueues fetches the data of the named queues concurrently, and then their digests. It records no findings.
func readQueues(ctx context.Context, a *cli.App, c *client.Client, d *examination, names []string) []queueReading {
	readings := make([]queueReading, len(names))
	var calls, digests errgroup.Group
	calls.SetLimit(queuesAtOnce)
	for i, name := range names {
		calls.Go(func() error {
			readings[i] = readQueue(ctx, a, c, d, name)
			return nil
		})
	}
	_ = calls.Wait() // The goroutines always return nil.
	digests.SetLimit(digestsAtOnce)
	for _, r := range readings {
		for i := range r.partitions {
			// Skip a partition that has no confirmed leader or is cold: a digest request would wait for a quorum, and
			// would wake the partition.
			if p := r.queue.Partitions[i]; (r.err == nil || r.stalled) && !d.unconfirmed(p) && !p.Cold {
				digests.Go(func() error {
					r.partitions[i].readDigests(ctx, c)
					return nil
				})
			}
		}
	}
	_ = digests.Wait()
	return readings
}

func readQueue(ctx context.Context, a *cli.App, c *client.Client, d *examination, name string) (r queueReading) {
	bounded, cancel := context.WithTimeout(ctx, a.TimeoutOr(queueTimeout))
	defer cancel()
	located, err := c.LocateQueue(bounded, name)
	if err != nil {
		return queueReading{err: err}
	}
	r.queue = &tierqv1.Queue{Name: name, Id: located.Id, Partitions: located.Partitions}
	r.stalled = slices.ContainsFunc(located.Partitions, d.StandsStill)
	reading, done := d.withGrace(bounded, r.stalled)
	defer done()
	if r.err = readDetails(reading, a, c, d, &r); r.err == nil {
		r.growths, err = c.Growths(bounded, name)
		r.growthsKnown = err == nil // Older hosts do not support this call.
	}
	if !d.grants.Allow(api.RoleAdmin, name) {
		return r
	}
	for _, p := range r.queue.Partitions {
		partition := doctor.Partition{Tenant: a.Tenant, Queue: name, Number: p.Number}
		r.partitions = append(r.partitions, readStanding(ctx, c, partition))
	}
	return r
}

// readDetails fetches a queue's description and its groups into r. It also asks the leaders for the number of in-sync
// replicas, which only they know.
func readDetails(ctx context.Context, a *cli.App, c *client.Client, d *examination, r *queueReading) error {
	q, err := c.DescribeQueue(ctx, r.queue.Name)
	if err != nil {
		return err
	}
	q = afterElection(ctx, d, q, d.Elects, func(ctx context.Context) (*tierqv1.Queue, error) {
		return c.DescribeQueue(ctx, r.queue.Name)
	})
	r.queue = q
	r.stalled = r.stalled || slices.ContainsFunc(q.Partitions, d.unconfirmed)
	ctx, done := d.withGrace(ctx, r.stalled)
	defer done()
	if d.grants.Allow(api.RoleConsume, q.Name) {
		if r.groups, err = c.ListGroups(ctx, q.Name); err != nil {
			return err
		}
	}
	a.FillDataCopies(ctx, q, d.unresponsive)
	return nil
}

// unconfirmed reports whether a read of the partition would block, because the partition has no working leader or no
// quorum has confirmed its leader.
func (d *examination) unconfirmed(p *tierqv1.Partition) bool { return p.Stale || d.StandsStill(p) }

// checkQueue runs the checks on the fetched data of one queue, and records the findings. r.queue must not be nil.
func (d *examination) checkQueue(tenant string, r queueReading) {
	d.Now = time.Now()
	d.Queue(tenant, r.queue, r.groups)
	if r.growthsKnown {
		d.Growths(tenant, r.queue.Name, r.growths)
	}
	d.NextLoss(tenant, r.queue)
	for i, p := range r.partitions {
		d.Stalled(func() { d.checkReplicas(p) }, r.queue.Partitions[i])
	}
}
