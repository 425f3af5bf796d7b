package node

import (
	"context"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/time/rate"

	"github.com/tierq/tierq/host"
	"github.com/tierq/tierq/host/freeport"
	"github.com/tierq/tierq/internal/ctxtime"
	"github.com/tierq/tierq/internal/network"
	"github.com/tierq/tierq/node/api"
	"github.com/tierq/tierq/queue"
)

var measureLag = flag.Bool("measure-lag", false, "measure publishes beside a stalled follower and a slow link")

// lagLoad publishes at one host and counts the outcomes.
type lagLoad struct {
	ok, failed atomic.Int64

	mu           sync.Mutex
	lastOK       time.Time
	longestPause time.Duration
}

// start runs four publishers, which together try at most perSecond publishes.
func (l *lagLoad) start(f *faultFleet, at *Node, bodyBytes int, perSecond rate.Limit) (stop func()) {
	ctx, cancel := context.WithCancel(f.ctx)
	body := make([]byte, bodyBytes)
	_, _ = rand.NewChaCha8([32]byte{}).Read(body)
	pace := rate.NewLimiter(perSecond, 4)
	l.lastOK = time.Now()
	var publishers sync.WaitGroup
	for range 4 {
		publishers.Go(func() {
			for pace.Wait(ctx) == nil {
				p := api.Publish{Queue: "q", Publish: queue.Publish{Messages: []queue.Message{{Body: body}}}}
				if reply, err := at.Publish(f.ctx, p); err != nil || len(reply.Result.Messages) == 0 {
					l.failed.Add(1)
					continue
				}
				l.ok.Add(1)
				l.endPause()
			}
		})
	}
	return func() {
		cancel()
		publishers.Wait()
		l.endPause()
	}
}

func (l *lagLoad) endPause() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.longestPause, l.lastOK = max(l.longestPause, time.Since(l.lastOK)), time.Now()
}

// openLagFleet opens a healthy fleet with the product's own transport.
func openLagFleet(t *testing.T, full int, tls bool, adjust func(*host.Config)) *faultFleet {
	f := openFaultFleet(t, layoutOf{full: full, witnesses: 3 - full, tls: tls, adjust: func(c *host.Config) {
		c.Faults = nil
		adjust(c)
	}}, 3*time.Minute)
	f.awaitHealthy()
	f.eventually("every replica is a member", func() bool {
		m, err := f.awaitLeader(nil).raft.Membership(f.ctx, f.shard)
		return err == nil && len(m.Full) == full && len(m.Witnesses) == 3-full
	})
	return f
}

// TestMeasureHeldApply prints the publishes per 5 s before, while and after a follower's apply is held for 15 s. The
// load is 100 bodies of 256 KiB a second, which the default queue of 1 GiB holds.
func TestMeasureHeldApply(t *testing.T) {
	if !*measureLag {
		t.Skip("a measurement: give -measure-lag")
	}
	for _, full := range []int{3, 2} {
		t.Run(fmt.Sprintf("%d full", full), func(t *testing.T) {
			var holds [4]sync.RWMutex // by host
			f := openLagFleet(t, full, false, func(c *host.Config) {
				applied, hold := c.OnApplied, &holds[c.HostID]
				c.OnApplied = func(shard uint64, a queue.Applied) {
					hold.RLock()
					defer hold.RUnlock()
					applied(shard, a)
				}
			})
			hold := &holds[f.follower().id]
			var load lagLoad
			stop := load.start(f, f.awaitLeader(nil), 256<<10, 100)
			window := func() int64 {
				ctxtime.Sleep(f.ctx, 5*time.Second)
				return load.ok.Swap(0)
			}
			before := window()
			hold.Lock()
			during := []int64{window(), window(), window()}
			hold.Unlock()
			after := []int64{window(), window()}
			stop()
			least := min(during[0], during[1], during[2], after[0], after[1])
			t.Logf("publishes per 5 s: before %d, during %v, after %v; least / before %.2f; failed %d; longest pause %v",
				before, during, after, float64(least)/float64(before), load.failed.Load(),
				load.longestPause.Round(time.Millisecond))
			f.awaitHealthy()
		})
	}
}

// slowLink forwards connections to a host. All of them share one rate.
type slowLink struct {
	pace  *rate.Limiter
	bytes atomic.Int64
}

const linkPacketBytes = 16 << 10

// open listens until the test ends. A connection ends with either of its hosts.
func (l *slowLink) open(t *testing.T, listen, target string) {
	listener, err := network.Listen(listen)
	require.NoError(t, err)
	t.Cleanup(func() { _ = listener.Close() })
	go func() {
		for {
			in, err := listener.Accept()
			if err != nil {
				return
			}
			go l.forward(t.Context(), in.(*net.TCPConn), target)
		}
	}()
}

func (l *slowLink) forward(ctx context.Context, in *net.TCPConn, target string) {
	defer in.Close()
	out, err := network.Dial(ctx, target)
	if err != nil {
		return
	}
	defer out.Close()
	_ = in.SetReadBuffer(256 << 10) // a router's queue
	go func() {
		_, _ = io.Copy(in, out)
		_ = in.Close()
	}()
	for packet := make([]byte, linkPacketBytes); ; {
		n, err := in.Read(packet)
		if err != nil || l.pace.WaitN(ctx, n) != nil {
			return
		}
		l.bytes.Add(int64(n))
		if _, err := out.Write(packet[:n]); err != nil {
			return
		}
	}
}

// TestMeasureSlowLink prints what a replica is sent that has missed 100 MB and returns behind a link of 5 MB/s, while
// 1 MB/s is published.
func TestMeasureSlowLink(t *testing.T) {
	if !*measureLag {
		t.Skip("a measurement: give -measure-lag")
	}
	t.Run("log/plain", func(t *testing.T) { measureSlowLink(t, 0, false) })
	t.Run("log/tls", func(t *testing.T) { measureSlowLink(t, 0, true) })
	t.Run("state/plain", func(t *testing.T) { measureSlowLink(t, 400, false) })
	t.Run("state/tls", func(t *testing.T) { measureSlowLink(t, 400, true) })
}

func measureSlowLink(t *testing.T, snapshotEntries uint64, tls bool) {
	const bodyBytes, missed, linkBytesPerSecond = 50_000, 2000, 5e6
	var behindLink string
	var installs, leaderless atomic.Int64
	f := openLagFleet(t, 2, tls, func(c *host.Config) {
		c.SnapshotEntries, c.RaftListen = snapshotEntries, behindLink
		installed, told := c.OnInstalled, c.OnLeader
		c.OnInstalled = func(shard uint64) { installs.Add(1); installed(shard) }
		c.OnLeader = func(shard uint64, leader queue.ReplicaID, term uint64) {
			if leader == 0 {
				leaderless.Add(1)
			}
			told(shard, leader, term)
		}
	})
	leader, away := f.awaitLeader(nil), int(f.follower().id-1)
	f.stop(away)
	var fill, load lagLoad
	stop := fill.start(f, leader, bodyBytes, 500)
	f.eventually("the backlog is published", func() bool { return fill.ok.Load() >= missed })
	stop()

	link := slowLink{pace: rate.NewLimiter(linkBytesPerSecond, 4*linkPacketBytes)}
	behindLink = freeport.For(t)
	link.open(t, f.configs[away].Self().Raft, behindLink)
	_, _, term, _ := leader.raft.Leader(f.shard)
	began := time.Now()
	stop = load.start(f, leader, bodyBytes, 20)
	f.start(away)
	f.eventually("the catch-up begins", func() bool { return link.bytes.Load() > 1e6 })
	leaderless.Store(0)
	for leader.raft.InSync(f.shard) < 2 && time.Since(began) < 2*time.Minute {
		ctxtime.Sleep(f.ctx, 10*time.Millisecond)
	}
	took := time.Since(began)
	ctxtime.Sleep(f.ctx, 2*time.Second)
	stop()

	reader, _ := leader.raft.Reader(f.shard)
	sent, size := float64(link.bytes.Load()), float64(reader.Meta().Counters.Bytes)
	_, _, termAfter, _ := leader.raft.Leader(f.shard)
	t.Logf("sent %.0f MB / state %.0f MB = %.2f; whole states %d; %d copies after %v; longest pause of publishes %v; "+
		"failed %d; elections %d; leader lost from sight %d times",
		sent/1e6, size/1e6, sent/size, installs.Load(), leader.raft.InSync(f.shard), took.Round(time.Second),
		load.longestPause.Round(time.Millisecond), load.failed.Load(), termAfter-term, leaderless.Load())
}
