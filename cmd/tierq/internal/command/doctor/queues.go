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
	// queuesAtOnce is how many queues the doctor reads side by side.
	queuesAtOnce = 16
	// digestsAtOnce is lower, because a digest reads a whole partition.
	digestsAtOnce = 4
	// queueTimeout bounds the reads of one queue before its digests, unless --timeout is given.
	queueTimeout = 5 * time.Second
)

// examinedQueue is a queue as /stats knows it.
type examinedQueue struct {
	fullName string
	id       uint64
}

// queueReading is what the hosts have told of a queue.
type queueReading struct {
	queue *tierqv1.Queue // nil if it was not even located
	// err says why the queue was not described. stalled says that a partition stood still before.
	err     error
	stalled bool

	groups       []*tierqv1.Group
	growths      []*tierqv1.Growth
	growthsKnown bool
	partitions   []partitionReading
}

// examineQueues checks some queues of c's tenant, or all if none is named. A queue that cannot be read gets a row, and
// the error is that of the first such queue.
func examineQueues(
	ctx context.Context, a *cli.App, c *client.Client, d *examination, names []string,
) (found []examinedQueue, unread error) {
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
		case r.err == nil || all && gone: // It was deleted after it was listed.
		case r.stalled && !gone:
			d.Stalled(func() {
				d.check("groups", name, false, resultFail, "not examined, because a partition is stalled")
			}, r.queue.Partitions...)
		default:
			d.check("queues", name, false, resultFail, "not examined: %v", r.err)
			unread = cmp.Or(unread, r.err)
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
	return found, unread
}

// readQueues reads side by side, and notes no finding.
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
	_ = calls.Wait() // No call returns an error.
	digests.SetLimit(digestsAtOnce)
	for _, r := range readings {
		for i := range r.partitions {
			// A host waits for a quorum before it reads a digest, and wakes the partition.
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
		r.growthsKnown = err == nil // Hosts of an earlier version do not tell.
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

// readDetails reads a queue, its groups, and the copies, which only the leaders know.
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

// unconfirmed says whether reads of a described partition would wait.
func (d *examination) unconfirmed(p *tierqv1.Partition) bool { return p.Stale || d.StandsStill(p) }

// checkQueue notes the findings about a queue that was at least located.
func (d *examination) checkQueue(tenant string, r queueReading) {
	d.Queue(tenant, r.queue, r.groups)
	if r.growthsKnown {
		d.Growths(tenant, r.queue.Name, r.growths)
	}
	d.NextLoss(tenant, r.queue)
	for i, p := range r.partitions {
		d.Stalled(func() { d.checkReplicas(p) }, r.queue.Partitions[i])
	}
}
