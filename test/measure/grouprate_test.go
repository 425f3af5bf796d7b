//go:build linux

package measure

import (
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/queue/client"
)

const ratePartitions = 8

// keySpreads put all messages into one partition, or spread them over all.
var keySpreads = []struct {
	name    string
	message func(i int) client.Message
}{
	{"skewed", func(int) client.Message { return client.Message{Key: []byte("busy")} }},
	{"even", func(i int) client.Message { return client.Message{Key: fmt.Append(nil, i)} }},
}

// deliveredIn counts a consumer's deliveries by partition, for a time from the first one on.
func (f dispatchFleet) deliveredIn(queue, group string, handlers int, d time.Duration) (sum int, each []int) {
	var mu sync.Mutex
	over := make(chan struct{})
	end := sync.OnceValue(func() time.Time {
		time.AfterFunc(d, func() { close(over) })
		return time.Now().Add(d)
	})
	each = make([]int, ratePartitions)
	stop := f.consume(queue, group, handlers, func(m *client.Delivery) {
		mu.Lock()
		defer mu.Unlock()
		if time.Now().Before(end()) {
			sum++
			each[m.Partition]++
		}
	})
	<-over
	stop()
	return sum, each
}

// One rate over eight partitions.
func TestDispatchGroupRate(t *testing.T) {
	f := newDispatchFleet(t)
	spec, forwarded := client.QueueSpec{Partitions: ratePartitions}, f.Client(client.Options{Forward: true})
	var queues sync.WaitGroup
	for _, s := range keySpreads {
		slow := "slow-" + s.name
		f.create(slow, spec, client.GroupSpec{Rate: client.Rate{Count: 1, Period: time.Minute}, Lease: time.Hour})
		f.fill(slow, 100, s.message)
		f.create(s.name, spec, client.GroupSpec{Rate: perSecond(100)})
		f.fill(s.name, 8000, s.message)
	}
	atOnce := func(when string) {
		for _, s := range keySpreads {
			var got [2]int
			for i := range got {
				ds, err := forwarded.Receive(t.Context(), "slow-"+s.name, "g",
					client.ReceiveOptions{Max: 100, Wait: client.NoWait})
				require.NoError(t, err)
				got[i] = len(ds)
			}
			t.Logf("1/1m, %s, %s: %d at once, then %d (target: 1, then 0)", s.name, when, got[0], got[1])
		}
	}
	atOnce("new group")
	for _, s := range keySpreads {
		queues.Go(func() {
			sum, each := f.deliveredIn(s.name, "g", 20, time.Minute)
			t.Logf("100/1s, %s: %d messages in 60 s (target: 5,400 to 6,010), %d to %d from each partition",
				s.name, sum, slices.Min(each), slices.Max(each))
		})
	}
	queues.Wait()
	atOnce("after an idle minute")
}

// 50,000/1s over eight partitions. A group without a rate shows what the machine can do.
func TestDispatchHighGroupRate(t *testing.T) {
	f := newDispatchFleet(t)
	const rate = 50_000
	d := time.Duration(*dispatchBacklog) * time.Second / (3 * rate)
	for _, s := range keySpreads {
		f.create(s.name, client.QueueSpec{Partitions: ratePartitions}, client.GroupSpec{Rate: perSecond(rate)})
		f.group(s.name, "free", client.GroupSpec{})
		f.fill(s.name, *dispatchBacklog/2, s.message)
		free, _ := f.deliveredIn(s.name, "free", 1000, d)
		sum, _ := f.deliveredIn(s.name, "g", 1000, d)
		t.Logf("50,000/1s, %s: %.0f messages/s over %v, with the burst; without a rate, at least %.0f",
			s.name, float64(sum)/d.Seconds(), d, float64(free)/d.Seconds())
	}
}
