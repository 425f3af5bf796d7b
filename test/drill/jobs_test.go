//go:build linux

package drill

import (
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/queue/client"
)

// twoJobs makes a queue with two messages, and returns a function that receives both under a lease.
func (d *drilling) twoJobs(c *client.Client, queue string) func(lease time.Duration) (receipts []string) {
	ctx := d.t.Context()
	require.NoError(d.t, c.EnsureQueue(ctx, queue, client.QueueSpec{}))
	require.NoError(d.t, c.EnsureGroup(ctx, queue, "workers", client.GroupSpec{}))
	_, err := c.Publish(ctx, queue, client.Message{}, client.Message{})
	require.NoError(d.t, err)
	d.set("QUEUE", queue)
	d.set("GROUP", "workers")
	d.set("JOB", queue+"/0/1")
	return func(lease time.Duration) (receipts []string) {
		for len(receipts) < 2 {
			got, err := c.Receive(ctx, queue, "workers", client.ReceiveOptions{Max: 2 - len(receipts), Lease: lease})
			require.NoError(d.t, err)
			for _, m := range got {
				receipts = append(receipts, m.Receipt)
			}
		}
		return receipts
	}
}

// drillUnhandled is RB-27: a worker does not know the jobs' kind, and a newer worker then does.
func drillUnhandled(d *drilling) {
	c := d.f.Client(client.Options{})
	take := d.twoJobs(c, "rb-27")
	unknown := client.ReleaseOptions{Delay: time.Hour, Reason: `unknown kind "invoice"`}
	_, err := c.ReleaseWith(d.t.Context(), "rb-27", "workers", unknown, take(time.Minute)...)
	require.NoError(d.t, err)
	d.do("look")
	d.do("retry")
	_, err = c.Ack(d.t.Context(), "rb-27", "workers", take(time.Minute)...)
	require.NoError(d.t, err)
	d.do("over")
}

// drillSuspects is RB-28: two jobs are twice lost together, for a cause that is then removed.
func drillSuspects(d *drilling) {
	c := d.f.Client(client.Options{})
	take := d.twoJobs(c, "rb-28")
	take(time.Second)
	take(time.Second)
	d.do("look")
	d.do("retry")
	d.do("over")
}
