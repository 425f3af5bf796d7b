package api

import (
	"context"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"connectrpc.com/connect"
	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/host/freeport"
	"github.com/tierq/tierq/internal/fleettest"
	"github.com/tierq/tierq/internal/network"
	"github.com/tierq/tierq/queue"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/api/tierq/v1/tierqv1connect"
	"github.com/tierq/tierq/queue/code"
)

// scripted is a parted host whose receives and settles a test can replace.
type scripted struct {
	*parted
	receive func(context.Context, Receive) ([]Delivery, error)
	settle  func(Settle) error
}

func (s *scripted) Receive(ctx context.Context, r Receive) ([]Delivery, queue.Epoch, error) {
	if s.receive == nil || r.Partition == nil {
		return s.parted.Receive(ctx, r)
	}
	ds, err := s.receive(ctx, r)
	return ds, 5, err
}

func (s *scripted) Settle(ctx context.Context, r Settle) ([]SettleResult, error) {
	if s.settle != nil {
		if err := s.settle(r); err != nil {
			return nil, err
		}
	}
	return s.parted.Settle(ctx, r)
}

func (p *parted) releasedNow() []string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.Clone(p.released)
}

// forwardingPair is host 1, the home of partitions 0 and 1, in front of host 2, the home of 2 and 3.
type forwardingPair struct {
	one, two *scripted
	// old leaves out host 2's polls, as in the first release. dead lets nothing listen at its address.
	old, dead, always bool

	groups  tierqv1connect.GroupServiceClient
	options Options // of host 1
}

func newForwardingPair() *forwardingPair {
	return &forwardingPair{
		one: &scripted{parted: newParted(1, 2, 0, 1)}, two: &scripted{parted: newParted(2, 1, 2, 3)},
	}
}

func (f *forwardingPair) start(t *testing.T) *forwardingPair {
	protocols := new(http.Protocols)
	protocols.SetUnencryptedHTTP2(true)
	client := &http.Client{Transport: &http.Transport{DialContext: network.DialHTTP, Protocols: protocols}}
	t.Cleanup(client.CloseIdleConnections)
	mux, server := http.NewServeMux(), NewServer(Options{Backend: f.two})
	if server.Mount(mux); !f.old {
		server.MountPolls(mux)
	}
	peer := fleettest.NewServer(t, mux)
	peer.Config.Protocols = protocols
	fleettest.Start(peer)
	url := peer.URL
	if f.dead {
		url = "http://" + freeport.For(t)
	}
	f.options = Options{
		Backend: f.one, ForwardConsumers: f.always,
		Forward: func(uint64) (*http.Client, string) { return client, url },
		Homes:   func(context.Context, Receive) ([]uint64, error) { return []uint64{1, 1, 2, 2}, nil },
	}
	f.groups = tierqv1connect.NewGroupServiceClient(client, serve(t, f.options).URL)
	return f
}

func (f *forwardingPair) receive(t *testing.T, most, waitMs uint32, p Partition) ([]*tierqv1.Message, error) {
	t.Helper()
	resp, err := f.groups.Receive(t.Context(), connect.NewRequest(&tierqv1.ReceiveRequest{
		Queue: "q", MaxMessages: most, WaitMs: &waitMs, Partition: p, Forward: !f.always,
	}))
	if err != nil {
		return nil, err
	}
	require.Empty(t, resp.Msg.Elsewhere)
	return resp.Msg.Messages, nil
}

func TestForwardedReceiveServesAllPartitions(t *testing.T) {
	fleettest.Run(t, testForwardedReceiveServesAllPartitions)
}

func testForwardedReceiveServesAllPartitions(t *testing.T) {
	for _, always := range []bool{false, true} {
		f := newForwardingPair()
		f.always = always
		f.one.ready, f.two.ready = map[uint32]int{0: 2, 1: 2}, map[uint32]int{2: 2, 3: 2}
		f.start(t)
		got := map[uint32]int{}
		for {
			ms, err := f.receive(t, 3, 0, nil)
			require.NoError(t, err)
			require.LessOrEqual(t, len(ms), 3)
			for _, m := range ms {
				got[m.Partition]++
			}
			if len(ms) == 0 {
				break
			}
		}
		// A late look may have been given back. The fake does not hand such a message out again.
		require.Eventually(t, func() bool {
			return got[0]+got[1]+len(f.one.releasedNow()) == 4 && got[2]+got[3]+len(f.two.releasedNow()) == 4
		}, time.Minute, time.Millisecond, "%v", got)
	}
}

func TestForwardedReceiveStarvesNoPartition(t *testing.T) {
	fleettest.Run(t, testForwardedReceiveStarvesNoPartition)
}

func testForwardedReceiveStarvesNoPartition(t *testing.T) {
	f := newForwardingPair()
	f.one.ready, f.two.ready = map[uint32]int{0: 1e6, 1: 1e6}, map[uint32]int{2: 1e6, 3: 1e6}
	f.start(t)
	for got := map[uint32]bool{}; len(got) < 4; {
		ms, err := f.receive(t, 1, 0, nil)
		require.NoError(t, err)
		require.Len(t, ms, 1, "no partition has run dry before all had their turn")
		got[ms[0].Partition] = true
	}
}

func TestForwardedLongPollWaitsAtTheOtherHome(t *testing.T) {
	fleettest.Run(t, testForwardedLongPollWaitsAtTheOtherHome)
}

func testForwardedLongPollWaitsAtTheOtherHome(t *testing.T) {
	for _, old := range []bool{false, true} {
		f := newForwardingPair()
		f.old = old
		f.two.receive = func(ctx context.Context, r Receive) ([]Delivery, error) {
			if *r.Partition == 3 && r.Wait > 0 {
				return []Delivery{{Receipt: receiptOf(3, 1)}}, nil
			}
			ds, _, err := f.two.parted.Receive(ctx, r)
			return ds, err
		}
		ms, err := f.start(t).receive(t, 1, 20_000, nil)
		require.NoError(t, err)
		require.Len(t, ms, 1)
		require.EqualValues(t, 3, ms[0].Partition)
	}
}

// A home hands out a message in the moment in which its poll is ended. Cancelling the poll would lose the lease.
func TestForwardedLongPollGivesBackWhatComesTooLate(t *testing.T) {
	fleettest.Run(t, testForwardedLongPollGivesBackWhatComesTooLate)
}

func testForwardedLongPollGivesBackWhatComesTooLate(t *testing.T) {
	f, waiting := newForwardingPair(), make(chan struct{})
	waits := sync.OnceFunc(func() { close(waiting) })
	f.two.receive = func(ctx context.Context, r Receive) ([]Delivery, error) {
		if *r.Partition != 2 || r.Wait < time.Second {
			ds, _, err := f.two.parted.Receive(ctx, r)
			return ds, err
		}
		waits()
		<-ctx.Done()
		return []Delivery{{Receipt: receiptOf(2, 1)}}, nil
	}
	f.one.receive = func(ctx context.Context, r Receive) ([]Delivery, error) {
		if *r.Partition == 0 && r.Wait > 0 {
			select {
			case <-waiting:
				return []Delivery{{Receipt: receiptOf(0, 1)}}, nil
			case <-time.After(r.Wait):
				return nil, nil
			}
		}
		ds, _, err := f.one.parted.Receive(ctx, r)
		return ds, err
	}
	ms, err := f.start(t).receive(t, 1, 20_000, nil)
	require.NoError(t, err)
	require.Len(t, ms, 1)
	require.Equal(t, receiptOf(0, 1), ms[0].Receipt)
	require.Eventually(t, func() bool { return slices.Equal(f.two.releasedNow(), []string{receiptOf(2, 1)}) },
		time.Minute, time.Millisecond)
}

func TestForwardedLongPollFollowsAHomeThatMoves(t *testing.T) {
	fleettest.Run(t, testForwardedLongPollFollowsAHomeThatMoves)
}

func testForwardedLongPollFollowsAHomeThatMoves(t *testing.T) {
	f := newForwardingPair()
	var moved atomic.Bool
	f.two.receive = func(_ context.Context, r Receive) ([]Delivery, error) {
		if r.Wait > 0 {
			moved.Store(true)
			return nil, &code.Error{Code: code.NotOwner, Effect: code.EffectNone, HomeHost: 1}
		}
		return nil, nil
	}
	f.one.receive = func(context.Context, Receive) ([]Delivery, error) {
		if moved.Load() {
			return []Delivery{{Receipt: receiptOf(2, 1)}}, nil
		}
		return nil, &code.Error{Code: code.NotOwner, Effect: code.EffectNone, HomeHost: 2}
	}
	ms, err := f.start(t).receive(t, 1, 20_000, new(uint32(2)))
	require.NoError(t, err)
	require.Len(t, ms, 1)
}

func TestForwardedCallsWithADeadHome(t *testing.T) {
	fleettest.Run(t, testForwardedCallsWithADeadHome)
}

func testForwardedCallsWithADeadHome(t *testing.T) {
	f := newForwardingPair()
	f.dead, f.one.ready[1] = true, 1
	f.start(t)
	for _, want := range []int{1, 0} {
		ms, err := f.receive(t, 5, 0, nil)
		require.NoError(t, err, "the other partitions are served")
		require.Len(t, ms, want)
	}
	_, err := f.receive(t, 1, 50, new(uint32(2)))
	requireUnreached(t, err)
	_, err = f.groups.Ack(t.Context(), connect.NewRequest(
		&tierqv1.AckRequest{Queue: "q", Receipts: []string{receiptOf(2, 1)}, Forward: true}))
	requireUnreached(t, err)
}

func requireUnreached(t *testing.T, err error) {
	t.Helper()
	require.Equal(t, connect.CodeUnavailable, connect.CodeOf(err), "%v", err)
	require.ErrorContains(t, err, "cannot reach the group's home")
}

func TestForwardedReceivePassesRefusalsOn(t *testing.T) {
	fleettest.Run(t, testForwardedReceivePassesRefusalsOn)
}

func testForwardedReceivePassesRefusalsOn(t *testing.T) {
	quota := &code.Error{Code: code.ConsumerLimit, Effect: code.EffectNone, RetryAfterMs: 100}
	for _, c := range []struct {
		refusal *code.Error
		waitMs  uint32
	}{{code.New(code.InvalidArgument, ""), 20_000}, {quota, 20_000}, {code.New(code.GroupPaused, ""), 0}} {
		f := newForwardingPair()
		f.two.refuse[2] = c.refusal
		_, err := f.start(t).receive(t, 1, c.waitMs, new(uint32(2)))
		require.ErrorContains(t, err, c.refusal.Code.String())
	}
}

func TestForwardedSettleWaitsForTheNextHome(t *testing.T) {
	fleettest.Run(t, testForwardedSettleWaitsForTheNextHome)
}

func testForwardedSettleWaitsForTheNextHome(t *testing.T) {
	f := newForwardingPair()
	var tries atomic.Int32
	f.two.settle = func(Settle) error {
		if tries.Add(1) == 1 {
			return &code.Error{Code: code.NotOwner, Effect: code.EffectNone, HomeHost: 1}
		}
		return nil
	}
	ack := &tierqv1.AckRequest{Queue: "q", Partition: new(uint32(2)), Receipts: []string{receiptOf(2, 1)}}
	_, err := f.start(t).groups.Ack(t.Context(), connect.NewRequest(ack))
	require.ErrorContains(t, err, "NOT_OWNER", "the redirect is the default")
	ack.Forward = true
	resp, err := f.groups.Ack(t.Context(), connect.NewRequest(ack))
	require.NoError(t, err)
	require.Zero(t, resp.Msg.Results[0].Code)
	require.EqualValues(t, 2, tries.Load())
}

// A forwarded stream needs no partition. Its settles, and the news of its break, reach the home as a direct stream's.
func TestForwardedStream(t *testing.T) { fleettest.Run(t, testForwardedStream) }

func testForwardedStream(t *testing.T) {
	f, settles := newForwardingPair(), make(chan Settle, 10)
	f.two.ready[3] = 3
	f.two.settle = func(r Settle) error { settles <- r; return nil }
	streams, lose := breakableClient(t, f.start(t).options)
	stream := streams.Consume(t.Context())
	require.NoError(t, stream.Send(&tierqv1.ConsumeRequest{Request: &tierqv1.ConsumeRequest_Start{
		Start: &tierqv1.ConsumeStart{Queue: "q", Forward: true, Handlers: 1}}}))
	var got []*tierqv1.Message
	for len(got) < 3 {
		resp, err := stream.Receive()
		require.NoError(t, err)
		got = append(got, resp.GetMessages().GetMessages()...)
	}
	require.NoError(t, stream.Send(&tierqv1.ConsumeRequest{Request: &tierqv1.ConsumeRequest_Settle{
		Settle: &tierqv1.ConsumeSettle{Id: 1, Kind: "ack", Patient: true, Receipts: []string{got[0].Receipt}}}}))
	resp, err := stream.Receive()
	require.NoError(t, err)
	require.Zero(t, resp.GetSettled().GetResults()[0].Code)
	require.True(t, (<-settles).Patient)

	lose()
	unseen := <-settles
	require.Equal(t, SettleUnseen, unseen.Kind)
	require.Equal(t, []string{got[2].Receipt}, unseen.Receipts, "the one handler may have had the second message")
	_, _ = stream.CloseRequest(), stream.CloseResponse()
}

// One partition of four cannot read, at the front or behind it. The others are empty, and then have a message.
func TestUnreadablePartitionIsNotAnEmptyOne(t *testing.T) {
	fleettest.Run(t, testUnreadablePartitionIsNotAnEmptyOne)
}

func testUnreadablePartitionIsNotAnEmptyOne(t *testing.T) {
	for _, waitMs := range []uint32{0, 300} {
		for _, partition := range []uint32{0, 2} {
			f := newForwardingPair()
			home := []*scripted{f.one, f.two}[partition/2]
			home.refuse[partition] = code.Unreadable(nil)
			_, err := f.start(t).receive(t, 1, waitMs, nil)
			require.ErrorContains(t, err, "cannot read its stored messages", "partition %d", partition)

			for _, ready := range []uint32{1, 3} {
				f = newForwardingPair()
				[]*scripted{f.one, f.two}[partition/2].refuse[partition] = code.Unreadable(nil)
				[]*scripted{f.one, f.two}[ready/2].ready = map[uint32]int{ready: 1000}
				ms, err := f.start(t).receive(t, 1, 20_000, nil)
				require.NoError(t, err)
				require.Len(t, ms, 1)
			}
		}
	}
}

// A released client gives up at INTERNAL, and goes on after UNAVAILABLE.
func TestStreamOfAnUnreadablePartitionEndsAsUnavailable(t *testing.T) {
	fleettest.Run(t, testStreamOfAnUnreadablePartitionEndsAsUnavailable)
}

func testStreamOfAnUnreadablePartitionEndsAsUnavailable(t *testing.T) {
	f := newForwardingPair()
	f.one.refuse[0] = code.Unreadable(nil)
	streams, _ := breakableClient(t, f.start(t).options)
	stream := streams.Consume(t.Context())
	require.NoError(t, stream.Send(&tierqv1.ConsumeRequest{Request: &tierqv1.ConsumeRequest_Start{
		Start: &tierqv1.ConsumeStart{Queue: "q", Partition: new(uint32(0))}}}))
	var err error
	for err == nil {
		_, err = stream.Receive()
	}
	require.Equal(t, connect.CodeUnavailable, connect.CodeOf(err))
	require.ErrorContains(t, err, "cannot read its stored messages")
	_, _ = stream.CloseRequest(), stream.CloseResponse()
}
