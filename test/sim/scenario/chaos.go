//go:build sim && linux && amd64

package main

import (
	"context"
	"fmt"
	"time"

	"github.com/tierq/tierq/queue/client"
)

// chaos lets the seed choose the fleet, the queues, the admin calls and the faults.
func chaos(r *run) {
	u := newUsers(newFleet(r, r.anySettings("F", "FFW", "FFW", "FFW", "FFW", "FFF", "FFF", "FFWF", "FFWF", "FFFFF",
		"FFWFFF")))
	if len(u.hosts) == 3 && u.oneIn(6) {
		u.beginAsSingle()
	} else if u.start(u.hosts...); !u.oneIn(5) {
		u.awaitReady(u.hosts...)
	}
	first := u.anyWorkload(2 * sec)
	if len(u.fullHosts()) == 5 {
		first.spec.Replicas = 5
	}
	u.addQueue(first)
	u.addQueue(workload{pause: 2 * sec, consumer: competing,
		spec: client.QueueSpec{Partitions: 1, KeyOrder: u.oneIn(4)}})
	u.addQueue(workload{pause: 8 * sec, consumer: reading, spec: client.QueueSpec{Partitions: 1}})
	u.operating.Go(u.operate)
	u.shake(4)
	u.verify()
}

// beginAsSingle runs the first host as a single server, and then grows it into the fleet.
func (u *users) beginAsSingle() {
	all := u.config.Hosts
	u.config.Single, u.config.Hosts = true, all[:1]
	u.start(u.hosts[0])
	u.awaitQueue(u.anyWorkload(sec))
	time.Sleep(u.upTo(3 * sec))
	u.powerOff(u.hosts[0])
	u.config.Single, u.config.Hosts = false, all
	u.start(u.hosts...)
	u.growSingle()
}

// growSingle replicates a single server's queues to the other hosts, in the background.
func (u *users) growSingle() {
	u.working.Go(func() {
		u.within(createTime, "recovery: a single server does not grow", func(ctx context.Context) error {
			r, err := u.client.Replicate(ctx, false) // `tierq replicate` repeats the call in the same way.
			if r.GetPartitionsLeft() > 0 {
				err = fmt.Errorf("%v", r)
			}
			return err
		})
		u.count("operation: grow a single server")
	})
}
