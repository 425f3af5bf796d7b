//go:build sim && linux && amd64

package main

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"
	_ "unsafe" // for go:linkname

	"github.com/tierq/tierq/node"
	"github.com/tierq/tierq/queue/client"
)

//go:linkname sendQueueLength github.com/tierq/tierq/host/internal/engine.sendQueueLength
var sendQueueLength uint64

// lastingDamage has hosts in three zones, and 20 queues for each host. It loses a host and then a zone, and fills a
// disk. Nobody helps the repair. One queue in 20 has users all the time, and the others hold a message.
func lastingDamage(r *run, hosts int) {
	queues := 20 * hosts
	r.manyHosts = hosts
	r.world.ExpectManyHosts()
	sendQueueLength = 256 // With 8,192 messages, the queues of all pairs of hosts would take 16 GB.
	s := settings{shape: strings.Repeat("F", hosts)}
	s.config.RepairAfter, s.config.MemoryBytes = 5*sec, 128<<20
	s.config.Cold = node.ColdConfig{Above: 1, After: 5 * sec}
	d := steadyFleet(r, s, 3, 0)
	for len(d.queues) < queues {
		for i := range 100 {
			w := workload{consumer: idle, spec: client.QueueSpec{Partitions: 1}}
			if i%20 == 0 {
				w.consumer, w.pause = streaming, 10*sec
			}
			d.addQueue(w).steady = true
		}
		for len(d.live()) < len(d.queues) {
			time.Sleep(10 * ms)
		}
	}
	d.eachQueue(func(q *queue) { d.checkAccepts(q, "recovery: a queue takes no publish") })

	first := pick(r, d.hosts...)
	d.lose(first)
	d.awaitRepaired()
	// The zone's replicas cannot be replaced, because each partition has a replica in both other zones.
	zone := d.domainOf(pick(r, d.hosts...).id)
	d.lose(slices.DeleteFunc(slices.Clone(d.hosts), func(h *host) bool { return d.domainOf(h.id) != zone })...)
	d.fill(pick(r, d.hosts...))
	time.Sleep(s.config.RepairAfter)
	d.awaitRepaired()
	d.rebalance()
	if slices.ContainsFunc(d.partitions(), func(p placed) bool { return !d.hasQuorum(p) || p.on(d.filled) }) {
		d.fail("placement: a partition has lost its quorum with one zone, or is left on the full disk")
	}
	d.say("check", "the full disk is relieved, and every partition has a quorum")
	d.verifySurvivors()
}

// repairTime measures how long a fleet takes to replace a lost host that holds 36 partitions of 5 MiB, when every host
// may send and receive 256 KiB a second. The seed's remainder by 4 chooses 9 or 27 hosts, without zones or in three.
func repairTime(r *run) {
	const partitions, bodies, bodyBytes = 36, 10, 512 << 10
	r.world.ExpectManyHosts()
	hosts, zones := []int{9, 27}[r.seed%2], []int{0, 3}[r.seed/2%2]
	s := settings{shape: strings.Repeat("F", hosts)}
	s.config.CatchUp.BytesPerSecond, s.config.CatchUp.MinStateBytes = 256<<10, 1
	s.config.MemoryBytes = 256 << 20
	d := steadyFleet(r, s, zones, 0)
	for range partitions * hosts / 3 {
		d.addQueue(workload{consumer: idle, spec: client.QueueSpec{Partitions: 1}})
	}
	d.working.Wait()
	h, filled := d.hosts[hosts-1], 0
	for _, p := range d.partitions() {
		if !p.on(h) {
			continue
		}
		filled++
		for range bodies {
			body := make([]byte, bodyBytes)
			for i := range body {
				body[i] = byte(r.rand.Uint32())
			}
			r.must(attempt(time.Minute, func(ctx context.Context) error {
				_, err := d.client.Publish(ctx, p.queue.name, client.Message{Body: body})
				return err
			}), "publish")
		}
	}
	time.Sleep(5 * sec)
	d.lose(h)
	time.Sleep(3 * sec)
	began := time.Now()
	d.declareLost(h)
	d.within(10*time.Minute, "recovery: a lost host is not replaced", func(ctx context.Context) error {
		list, err := d.client.ListHosts(ctx)
		if len(list.GetHosts()) == hosts {
			err = fmt.Errorf("%v", list.Moves)
		}
		return err
	})
	took := time.Since(began).Round(100 * ms)
	d.say("result", "%d hosts, %d zones: %d partitions of 5 MiB are repaired in %v", hosts, zones, filled, took)
	d.awaitRepaired()
}
