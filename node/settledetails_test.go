package node

import (
	"context"
	"io"
	"net/http"
	"net/url"
	"strings"
	"testing"
	"time"

	"connectrpc.com/connect"
	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/host/faultnet"
	"github.com/tierq/tierq/internal/fleettest"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
)

// settlePlainly settles at a host by plain HTTP. call is the route with its own parameters.
func (f *partitionFleet) settlePlainly(node int, call, receipt string) plainAnswer {
	return f.plain(node, "q/"+call+"&group=g&receipt="+receipt, "", "Tierq-Tenant", testTenant)
}

// settleInJSON returns the answer of tierq.v1.
func (f *partitionFleet) settleInJSON(node int, method, receipt, fields string) string {
	resp, err := tenantHTTP(http.DefaultTransport).Post(
		"http://"+f.d.Nodes[node].APIAddr().String()+"/tierq.v1.GroupService/"+method, "application/json",
		strings.NewReader(`{"queue":"q","group":"g","forward":true,"receipts":["`+receipt+`"],`+fields+`}`))
	require.NoError(f, err)
	defer resp.Body.Close()
	answer, err := io.ReadAll(resp.Body)
	require.NoError(f, err)
	return string(answer)
}

func TestSettlesOutliveTheirDetails(t *testing.T) { fleettest.Run(t, testSettlesOutliveTheirDetails) }

func testSettlesOutliveTheirDetails(t *testing.T) {
	d, ctx := devFleet(t)
	f := &partitionFleet{T: t, d: d, ctx: inTenant(t, ctx, d.Nodes)}
	f.c = f.client(client.Options{})
	f.oneAttempt("q", 2)
	receipt := func() string { f.publishEmpty("q", 1); return f.next("q", "g").Receipt }
	long, kept := strings.Repeat("ä", 2000), strings.Repeat("ä", 127)
	var reasons []string
	for node := range 2 { // the home, and a host that forwards
		ok := func(call, receipt string) plainAnswer {
			return f.settlePlainly(node, call, receipt).require(t, http.StatusOK, "")
		}
		r := receipt()
		extended, err := f.groupsAt(node+1).Extend(f.ctx, connect.NewRequest(&tierqv1.ExtendRequest{
			Queue: "q", Group: "g", Receipts: []string{r}, Forward: true}))
		require.NoError(t, err)
		require.EqualValues(t, 3_600_000, extended.Msg.Results[0].LeaseMs)
		require.Equal(t, 3_600_000, ok("extend?", r).Results[0].LeaseMs)
		fleettest.Await(t, func() bool { // A lease of 12 h fits only at the moment of the delivery.
			return strings.Contains(f.settlePlainly(node, "extend?lease=12h", r).Text, "this one has 11h5")
		})
		for call, warning := range map[string]string{
			"release?delay=1h&hold=key": "its key is not held", "release?delay=400d": "cut to 30 days",
		} {
			require.Contains(t, ok(call, receipt()).Results[0].Warning, warning)
		}
		require.Contains(t, ok("release?hold=group", r).Results[0].Warning, "nothing is on hold")

		ok("reject?reason="+url.QueryEscape(long), f.next("q", "g").Receipt)
		ok("nack?reason=a%ff&delay=999d", receipt())
		f.settleInJSON(node, "Nack", receipt(), `"reason":"`+long+`"`)
		f.settleInJSON(node, "Reject", receipt(), `"reason":"a\ud83d"`)
		ok("extend?lease=0", receipt())
		f.settleInJSON(node, "Extend", receipt(), `"leaseMs":0`)
		_, err = f.c.Extend(f.ctx, "q", "g", 0, receipt())
		require.NoError(t, err)
		reasons = append(reasons, kept, "a\uFFFD", kept, "a\uFFFD", "lease ran out", "lease ran out", "lease ran out")

		require.Regexp(t, `"class": ?"nothing-to-do"`, f.settleInJSON(node, "Extend", r, `"leaseMs":5`))
		require.Regexp(t, `"class": ?"permanent"`, f.settleInJSON(node, "Extend", r, `"leaseMs":5,"endNow":true`))
		ok("release?leaving=worker", "")
	}
	held := f.settlePlainly(1, "release?delay=2d&hold=group", receipt())
	require.Contains(t, held.Results[0].Warning, "the longest that a hold lasts")

	dead, err := f.groupsAt(1).ListDeadLetters(f.ctx,
		connect.NewRequest(&tierqv1.ListDeadLettersRequest{Queue: "q", Group: "g"}))
	require.NoError(t, err)
	var got []string
	for _, letter := range dead.Msg.DeadLetters {
		got = append(got, letter.Reason)
	}
	require.ElementsMatch(t, reasons, got)
}

func TestSettlesCountAfterACrashOfTheHome(t *testing.T) {
	fleettest.Run(t, testSettlesCountAfterACrashOfTheHome)
}

func testSettlesCountAfterACrashOfTheHome(t *testing.T) {
	hosts := openFaultFleet(t, withWitness, 5*time.Minute)
	hosts.awaitHealthy()
	f := &partitionFleet{T: t, d: hosts.dev(), ctx: hosts.ctx}
	f.c = f.client(client.Options{})
	_, err := f.c.CreateGroup(f.ctx, &tierqv1.CreateGroupRequest{Queue: "q", Name: "g", HomeHost: 1,
		Config: &tierqv1.GroupConfig{LeaseMs: 600_000, RecordAfterMs: 60_000}})
	require.NoError(t, err)
	receipts := map[string]string{}
	for _, call := range []string{"ack?", "nack?delay=1h", "release?delay=1h&hold=key", "reject?", "extend?"} {
		f.publishEmpty("q", 1)
		receipts[call] = f.next("q", "g").Receipt
	}
	f.publishEmpty("q", 1)
	hosts.awaitHealthy()

	ctx, stop := context.WithCancel(f.ctx)
	defer stop()
	var acks []client.Settled
	require.NoError(t, f.c.Consume(ctx, "q", "g", func(context.Context, *client.Delivery) error {
		stop()
		hosts.mute(1, faultnet.Rule{Cut: true})
		hosts.stop(0)
		return nil
	}, client.ConsumeOptions{OnSettled: func(_ *client.Delivery, s client.Settled) { acks = append(acks, s) }}))
	require.Len(t, acks, 1)
	require.Nil(t, acks[0].Err)

	for call, receipt := range receipts {
		f.settlePlainly(1, call+"&across_homes=false", receipt).require(t, http.StatusConflict, "STALE_OWNER")
		f.settlePlainly(1, call, receipt).require(t, http.StatusOK, "")
	}
	f.settlePlainly(1, "ack?", receipts["ack?"]).require(t, http.StatusOK, "")
	again, err := f.c.Receive(f.ctx, "q", "g", client.ReceiveOptions{})
	require.NoError(t, err)
	require.Empty(t, again)
}

func TestStoppingHostFetchesNothing(t *testing.T) { fleettest.Run(t, testStoppingHostFetchesNothing) }

func testStoppingHostFetchesNothing(t *testing.T) {
	hosts := openFaultFleet(t, withWitness, 5*time.Minute)
	hosts.awaitHealthy()
	f := &partitionFleet{T: t, d: hosts.dev(), ctx: hosts.ctx}
	f.c = f.client(client.Options{})
	f.groupAt("q", 2)
	stream := f.forwardedStream("q")
	waiting := func(n uint64) func() bool {
		return func() bool {
			groups, err := f.c.ListGroups(f.ctx, "q")
			return err == nil && groups[0].GetWaitingReceives() == n
		}
	}
	fleettest.Await(t, waiting(1))
	require.NoError(t, hosts.nodes[0].Close())
	var err error
	for err == nil {
		_, err = stream.Receive()
	}
	require.Equal(t, "SHUTTING_DOWN", tierqv1.DetailOf(err).GetName(), "the stream was cut: %v", err)
	fleettest.Await(t, waiting(0))
}
