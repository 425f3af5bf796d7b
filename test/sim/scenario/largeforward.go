//go:build sim && linux && amd64

package main

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/tierq/tierq/queue/client"
)

// forwardingBesideDeadHosts has a small host forward the long polls of many queues, while two hosts are dead. Some
// queues have a replica on one of them, and some have lost their quorum. The requests to the dead hosts must not take
// the memory that the other receives need.
func forwardingBesideDeadHosts(r *run) {
	const pollsOfAQueue, deliveredWithin = 4, 2 * sec
	s := settings{shape: strings.Repeat("F", 7)}
	s.config.MemoryBytes = 128 << 20
	d := steadyFleet(r, s, 0, 0)
	for range 28 {
		d.awaitQueue(workload{consumer: idle, spec: client.QueueSpec{Partitions: 1}}).steady = true
	}
	dead := d.closestPair()
	d.lose(dead...)
	time.Sleep(6 * sec)
	partitions := d.partitions()
	direct := d.client
	d.client = d.clientOf(d.hosts[0])
	for _, p := range partitions {
		for range pollsOfAQueue {
			go d.poll(p.queue)
		}
	}
	time.Sleep(6 * sec)
	for _, p := range slices.DeleteFunc(partitions, func(p placed) bool { return !d.hasQuorum(p) }) {
		d.send(p.queue, 1)
		d.within(deliveredWithin, "progress: a forwarded receive waits", func(ctx context.Context) error {
			return p.queue.awaitsAck()
		})
		// A new receive must look for the home, and needs memory for that.
		d.must(attempt(deliveredWithin, func(ctx context.Context) error {
			return errorOf(d.client.Receive(ctx, p.queue.name, group, client.ReceiveOptions{Wait: 10 * ms}))
		}), "receive")
	}
	d.client = direct
	d.declareLost(dead...)
	d.awaitRepaired()
	d.verifySurvivors()
}
