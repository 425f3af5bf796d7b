//go:build linux

package measure

import (
	"context"
	"flag"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/test/internal/account"
	"github.com/tierq/tierq/test/internal/rig"
)

var standbyRoundTripFlag = flag.Duration("standby-round-trip", 0,
	"the round trip to the standby in TestFarStandby, which does not run without it")

const (
	// standbyQueues are enough for each host to lead some, and for some homes to be on followers.
	standbyQueues     = 6
	standbySampleTime = 10 * time.Second
)

// TestFarStandby compares the median publish and delivery of three near hosts with those of two near hosts and a far
// standby, also after a rolling restart. The same fleet without the mark shows what the mark saves.
func TestFarStandby(t *testing.T) {
	rig.NeedsProcesses(t)
	roundTrip := *standbyRoundTripFlag
	if roundTrip <= 0 {
		t.Skip("takes a minute: ask for it with -standby-round-trip=80ms")
	}
	lan := rig.NewLAN(t)
	f := lan.LayFleet(3)
	far := f.Host(3)
	delay := lan.Delay(far)
	f.StartAll()
	c := f.Client(client.Options{})
	timer := newMessageTimer(f, c)
	near := timer.sample()
	account.Measured(t, "three near hosts: %v", near)
	report := func(what string) {
		account.Measured(t, "host 3 at %v, %s: %s", roundTrip, what, timer.sample().comparedTo(near))
	}

	delay.SetRoundTrip(roundTrip)
	report("not marked")
	require.NoError(t, c.SetStandby(t.Context(), far.ID, true))
	timer.awaitIdle(far)
	report("a standby")
	for _, h := range f.Hosts {
		h.Stop()
		h.Restart()
	}
	report("a standby, after a rolling restart")
}

// messageTimer sends one message at a time to each of some queues, and times its publish and its delivery.
type messageTimer struct {
	f       *rig.Fleet
	c       *client.Client
	queues  []string
	arrived chan time.Time
}

func newMessageTimer(f *rig.Fleet, c *client.Client) *messageTimer {
	m := &messageTimer{f: f, c: c, arrived: make(chan time.Time, 1024)}
	var consumers sync.WaitGroup
	f.T.Cleanup(consumers.Wait)
	for i := range standbyQueues {
		name := fmt.Sprint("q", i)
		m.queues = append(m.queues, name)
		f.CreateQueue(c, name, nil)
		f.CreateGroup(c, &tierqv1.CreateGroupRequest{Queue: name, Name: "g"})
		consumers.Go(func() {
			// A consumer that ends early shows as a message that is not delivered.
			_ = c.Consume(f.T.Context(), name, "g", func(context.Context, *client.Delivery) error {
				m.arrived <- time.Now()
				return nil
			}, client.ConsumeOptions{})
		})
	}
	return m
}

// awaitIdle waits until a host is neither the leader nor the home of any queue.
func (m *messageTimer) awaitIdle(h *rig.Host) {
	rig.Eventually(m.f.T, rig.ReadyWithin, "the standby gives its work back", func() error {
		for _, name := range m.queues {
			if m.f.LeaderHost(name) == h || m.f.HomeHost(name, "g") == h {
				return fmt.Errorf("it still serves %s", name)
			}
		}
		return nil
	})
}

// messageTimes are the times of publishes and deliveries, by queue.
type messageTimes struct {
	publish, delivery [standbyQueues][]time.Duration
}

func (m *messageTimer) sample() (out messageTimes) {
	t := m.f.T
	for end := time.Now().Add(standbySampleTime); time.Now().Before(end); {
		for i, name := range m.queues {
			for len(m.arrived) > 0 { // A change of home may have repeated a delivery.
				<-m.arrived
			}
			began := time.Now()
			_, err := m.c.Publish(t.Context(), name, client.Message{Body: []byte("sample")})
			require.NoError(t, err)
			out.publish[i] = append(out.publish[i], time.Since(began))
			select {
			case at := <-m.arrived:
				out.delivery[i] = append(out.delivery[i], at.Sub(began))
			case <-time.After(rig.ReadyWithin):
				t.Fatalf("a message of %s is not delivered", name)
			}
			<-time.After(5 * time.Millisecond) // The ack commits meanwhile.
		}
	}
	return out
}

// medians returns the median of all queues together, and that of the slowest queue.
func medians(times [standbyQueues][]time.Duration) (all, slowest time.Duration) {
	for _, one := range times {
		slowest = max(slowest, percentile(one, 50))
	}
	return percentile(slices.Concat(times[:]...), 50), slowest
}

func (s messageTimes) String() string {
	publish, _ := medians(s.publish)
	delivery, _ := medians(s.delivery)
	return fmt.Sprintf("median publish %v, median delivery %v", publish, delivery)
}

func (s messageTimes) comparedTo(near messageTimes) string {
	ratios := func(got, usual [standbyQueues][]time.Duration) string {
		all, slowest := medians(got)
		usualAll, usualSlowest := medians(usual)
		return fmt.Sprintf("%.2f (slowest queue %.2f)", float64(all)/float64(usualAll),
			float64(slowest)/float64(usualSlowest))
	}
	return fmt.Sprintf("%v; ratio of the publish %s, of the delivery %s", s, ratios(s.publish, near.publish),
		ratios(s.delivery, near.delivery))
}
