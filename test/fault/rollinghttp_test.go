//go:build linux && integration

package fault

import (
	"errors"
	"flag"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/test/internal/rig"
)

var restartsFlag = flag.Int("restarts", 0,
	"restarts of each host in TestFaultRollingHTTP, which does not run without it; needs haproxy")

const (
	plainRate       = 200 // publishes a second
	plainPartitions = 8
)

// TestFaultRollingHTTP restarts every host under plain HTTP publishes that nobody repeats. No publish is refused, and
// each message is stored once. It needs a quiet machine: a commit that takes half a second makes a partition read-only.
func TestFaultRollingHTTP(t *testing.T) {
	rig.NeedsProcesses(t)
	if *restartsFlag == 0 {
		t.Skip("runs with -restarts=N")
	}
	direct := func(f *rig.Fleet, o *tierqv1.QueueOptions) {
		rollUnderPlainLoad(f, o, &http.Transport{MaxIdleConnsPerHost: plainRate}, func(stops *rig.Host) string {
			return f.Other(stops).API
		})
	}
	t.Run("at a host that stays", func(t *testing.T) { direct(rig.NewFleet(t, 2, 1), nil) })
	t.Run("at a host that lacks some replicas", func(t *testing.T) { direct(rig.NewFleet(t, 4, 0), nil) })
	t.Run("a strict queue only refuses", func(t *testing.T) {
		direct(rig.NewFleet(t, 2, 1), &tierqv1.QueueOptions{Durability: tierqv1.Durability_DURABILITY_STRICT})
	})
	t.Run("behind HAProxy", func(t *testing.T) {
		f := rig.StartConfigured(t, 2, "stop: {pause: 5s}\n")
		transport := newHTTP2Transport()
		addr := startBalancer(f, "haproxy.cfg", transport)
		rollUnderPlainLoad(f, nil, transport, func(*rig.Host) string { return addr })
	})
}

// post makes one request, and returns an error unless the answer is 200.
func post(transport http.RoundTripper, url, body string) error {
	c := http.Client{Transport: transport, Timeout: rig.StopWithin}
	// A body that cannot be read again keeps the transport from repeating the request.
	res, err := c.Post(url, "text/plain", io.NopCloser(strings.NewReader(body)))
	if err != nil {
		return err
	}
	defer res.Body.Close()
	answer, err := io.ReadAll(res.Body)
	if err == nil && res.StatusCode != http.StatusOK {
		return fmt.Errorf("%s: %s", res.Status, answer)
	}
	return err
}

// rollUnderPlainLoad restarts each host as soon as the one before is ready. target names where publishes go meanwhile.
func rollUnderPlainLoad(f *rig.Fleet, o *tierqv1.QueueOptions, transport *http.Transport,
	target func(stops *rig.Host) string) {
	t, c := f.T, f.Client(client.Options{})
	defer transport.CloseIdleConnections()
	_, err := c.CreateQueue(t.Context(), &tierqv1.CreateQueueRequest{Name: "q", Partitions: plainPartitions, Options: o})
	require.NoError(t, err)
	f.CreateGroup(c, &tierqv1.CreateGroupRequest{Queue: "q", Name: "unread"})
	load := &plainLoad{transport: transport, failures: map[int64]error{}}
	load.aim(target(f.Hosts[0]))
	end := load.start()
	defer end()
	for range *restartsFlag {
		for _, h := range f.Hosts {
			load.aim(target(h))
			load.await(t, plainRate/4)
			began := time.Now()
			h.Stop()
			t.Logf("host %d (%s) stopped within %v", h.ID, h.Role, time.Since(began).Round(time.Millisecond))
			load.await(t, plainRate)
			h.Restart()
		}
		load.await(t, 8*plainRate) // long enough for the leaders to spread again
	}
	end()
	t.Logf("%d publishes, %d refused, the slowest took %v", load.ended.Load(), len(load.failures),
		load.slowest.Round(time.Millisecond))
	kinds := map[string]int{}
	for _, err := range load.failures {
		kinds[errors.Unwrap(err).Error()]++
	}
	for kind, n := range kinds {
		t.Logf("%d times %s", n, kind)
	}
	stored := storedBodies(t, c, "q")
	for i := range load.ended.Load() {
		copies := 1
		if err := load.failures[i]; o.GetDurability() == tierqv1.Durability_DURABILITY_STRICT && err != nil {
			require.ErrorContains(t, err, "IN_SYNC_REPLICAS_NOT_ENOUGH")
			copies = 0
		} else {
			require.NoError(t, err, "message %d", i)
		}
		require.Equal(t, copies, stored[strconv.FormatInt(i, 10)], "copies of message %d", i)
	}
}

func storedBodies(t *testing.T, c *client.Client, queue string) map[string]int {
	stored := map[string]int{}
	for partition := range uint32(plainPartitions) {
		req := &tierqv1.BrowseRequest{Queue: queue, Partition: &partition, Limit: 100}
		for more := true; more; {
			page, err := c.Browse(t.Context(), req)
			require.NoError(t, err)
			for _, m := range page.Messages {
				stored[string(m.Body)]++
			}
			req.FromAddress, more = page.NextAddress, page.NextAddress != 0 && len(page.Messages) > 0
		}
	}
	return stored
}

// plainLoad publishes the numbers from 0 at plainRate, without waiting for answers.
type plainLoad struct {
	transport http.RoundTripper
	addr      atomic.Pointer[string]
	ended     atomic.Int64

	mu       sync.Mutex
	failures map[int64]error // by number
	slowest  time.Duration
}

func (l *plainLoad) aim(addr string) { l.addr.Store(&addr) }

func (l *plainLoad) start() (end func()) {
	var calls sync.WaitGroup
	stop, began := make(chan struct{}), time.Now()
	calls.Go(func() {
		for i := int64(0); ; i++ {
			select {
			case <-stop:
				return
			case <-time.After(time.Until(began.Add(time.Duration(i) * time.Second / plainRate))):
				calls.Go(func() { l.publish(i) })
			}
		}
	})
	return sync.OnceFunc(func() { close(stop); calls.Wait() })
}

func (l *plainLoad) publish(number int64) {
	defer l.ended.Add(1)
	began := time.Now()
	err := post(l.transport, "http://"+*l.addr.Load()+"/v1/queues/q/messages", strconv.FormatInt(number, 10))
	l.mu.Lock()
	defer l.mu.Unlock()
	l.slowest = max(l.slowest, time.Since(began))
	if err != nil {
		l.failures[number] = fmt.Errorf("sent at %s: %w", began.Format(time.StampMilli), err)
	}
}

// await waits for the end of n more publishes.
func (l *plainLoad) await(t *testing.T, n int64) {
	want := l.ended.Load() + n
	rig.Eventually(t, rig.ReadyWithin, "publishes go on", func() error {
		if l.ended.Load() < want {
			return rig.ErrNotYet
		}
		return nil
	})
}
