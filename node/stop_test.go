package node

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"connectrpc.com/connect"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/fleettest"
	"github.com/tierq/tierq/internal/network"
	"github.com/tierq/tierq/node/api"
	"github.com/tierq/tierq/node/internal/apierror"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/api/tierq/v1/tierqv1connect"
	"github.com/tierq/tierq/queue/code"
)

// crossing publishes numbered messages without a producer id, and repeats none.
type crossing struct {
	*faultFleet
	http    *http.Client
	answers atomic.Int64

	mu     sync.Mutex
	stored map[string][]string // the bodies that were acknowledged, by sender and in its order
}

// note takes the outcome of a publish. A machine that is slow for half a second may refuse one.
func (c *crossing) note(sender string, n int, err error) {
	c.answers.Add(1)
	if err != nil {
		assert.Equal(c, code.ReadOnlyDegraded, apierror.Of(err).Code, "%s %d: %v", sender, n, err)
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.stored[sender] = append(c.stored[sender], strconv.Itoa(n))
}

func numberedBy(sender string, n int) *tierqv1.PublishRequest {
	return &tierqv1.PublishRequest{Queue: "q", Atomic: true,
		Messages: []*tierqv1.OutMessage{{Key: []byte(sender), Body: []byte(strconv.Itoa(n))}}}
}

func (c *crossing) unary(until context.Context, at *Node) {
	queues := tierqv1connect.NewQueueServiceClient(c.http, "http://"+at.APIAddr().String())
	for sender, n := fmt.Sprint("unary at ", at.id), 0; until.Err() == nil; n++ {
		_, err := queues.Publish(c.ctx, connect.NewRequest(numberedBy(sender, n)))
		c.note(sender, n, err)
	}
}

// stream keeps eight requests on their way.
func (c *crossing) stream(until context.Context, at *Node) {
	s := tierqv1connect.NewStreamServiceClient(c.http, "http://"+at.APIAddr().String()).PublishStream(c.ctx)
	defer func() { _, _ = s.CloseRequest(), s.CloseResponse() }()
	for sender, sent, n := fmt.Sprint("stream at ", at.id), 0, 0; n < sent || until.Err() == nil; n++ {
		for ; sent < n+8 && until.Err() == nil; sent++ {
			assert.NoError(c, s.Send(numberedBy(sender, sent)))
		}
		if n == sent {
			return
		}
		answer, err := s.Receive()
		if !assert.NoError(c, err) {
			return
		}
		if refused := answer.GetRefused(); refused != nil {
			err = refused.Err()
		}
		c.note(sender, n, err)
	}
}

func (c *crossing) goesOn() {
	want := c.answers.Load() + 50
	c.eventually("publishes go on", func() bool { return c.answers.Load() >= want })
}

func TestPublishesCrossHandOversAndAStop(t *testing.T) {
	fleettest.Run(t, testPublishesCrossHandOversAndAStop)
}

func testPublishesCrossHandOversAndAStop(t *testing.T) {
	f := openFaultFleet(t, withWitness, 2*time.Minute)
	f.awaitHealthy()
	f.group("unread", f.nodes[0])
	transport := &http.Transport{DialContext: network.DialHTTP, Protocols: new(http.Protocols)}
	transport.Protocols.SetUnencryptedHTTP2(true)
	defer transport.CloseIdleConnections()
	c := &crossing{faultFleet: f, stored: map[string][]string{},
		http: &http.Client{Transport: withHeader{transport, "Tierq-Tenant", testTenant}}}
	publishAt := func(n *Node) (end func()) {
		until, cancel := context.WithCancel(f.ctx)
		var senders sync.WaitGroup
		senders.Go(func() { c.unary(until, n) })
		senders.Go(func() { c.stream(until, n) })
		return func() { cancel(); senders.Wait() }
	}
	stays, stops := f.nodes[0], f.nodes[1]
	endStaying, endStopping := publishAt(stays), publishAt(stops)
	defer endStaying()
	defer endStopping()
	for i := 0; i < 3 || f.awaitLeader(nil) != stops; i++ {
		c.goesOn()
		to, _ := f.follower().raft.SelfReplica(f.shard)
		require.NoError(t, f.awaitLeader(nil).raft.HandOver(f.ctx, f.shard, to))
	}
	endStopping()
	require.NoError(t, stops.Close())
	c.goesOn()
	endStaying()

	stored := map[string][]string{}
	for r := (api.Browse{Queue: "q", Limit: 1000, MaxBytes: 1 << 20}); ; {
		page, next, err := stays.Browse(f.ctx, r)
		require.NoError(t, err)
		for _, m := range page {
			stored[string(m.Key)] = append(stored[string(m.Key)], string(m.Body))
		}
		if r.From = next; next == 0 || len(page) == 0 {
			break
		}
	}
	require.Len(t, stored, 4)
	require.Equal(t, c.stored, stored)
}

func TestWaitsHaveLimits(t *testing.T) {
	for text, want := range map[string]string{
		"stop: {pause: 11m}":            "stop.pause: 11m0s: use 0s to 10m",
		"stop: {pause: 5}":              "stop.pause",
		"stop: {wait_for_copy: 0s}":     "stop.wait_for_copy: 0s: use 1s to 24h",
		"stop: {wait_for_copy: 2d}":     "stop.wait_for_copy: 48h0m0s: use 1s to 24h",
		"catch_up: {ready_within: 1ms}": "catch_up.ready_within: 1ms: use 1s to 24h",
	} {
		_, err := ParseConfig([]byte("single: true\n" + text))
		require.ErrorContains(t, err, want)
	}
	c, err := ParseConfig([]byte("single: true\nstop: {pause: 0s, wait_for_copy: 1m}"))
	require.NoError(t, err)
	require.Equal(t, StopConfig{WaitForCopy: time.Minute}, c.Stop)
}

func TestOperatorTokenIsReloaded(t *testing.T) { fleettest.Run(t, testOperatorTokenIsReloaded) }

func testOperatorTokenIsReloaded(t *testing.T) {
	d, _ := devFleet(t, wantTokens(t))
	n := d.Nodes[0]
	next := NewOperatorToken()
	require.NoError(t, os.WriteFile(n.cfg.Auth.OperatorTokenFile, []byte(next), 0o600))
	fleettest.Await(t, func() bool { _, ok := n.access.Bearer(next); return ok })
	_, ok := n.access.Bearer(operatorToken)
	require.False(t, ok)
}
