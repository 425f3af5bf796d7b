package fleet

import (
	"context"
	"io"
	"maps"
	"net/http"
	"sync"
	"time"

	"connectrpc.com/connect"
	"go.uber.org/zap"
	"google.golang.org/protobuf/types/known/emptypb"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/queue/api/tierq/v1/tierqv1connect"
	"github.com/tierq/tierq/queue/code"
)

const (
	// Two unary calls of the peer API, whose request is the id of a host that stops.
	announceStopPath  = "/tierq.peer.v1.StopService/AnnounceStop"
	announceClosePath = "/tierq.peer.v1.StopService/AnnounceClose"
	maxAnnounceBytes  = 64
	// announceWithin bounds the wait for the answers.
	announceWithin = 2 * time.Second
	// stopLasts is for how long an announcement holds if its process is not replaced.
	stopLasts = 30 * time.Second
)

// Stops tells the other hosts of this host's stop, and remembers theirs.
type Stops struct {
	member  *Member
	process func(host uint64) uint64

	mu        sync.Mutex
	announced map[uint64]announcedStop // by host
	forwarded map[uint64]int           // publishes that a host has not answered yet
}

type announcedStop struct {
	process uint64
	at      time.Time
	closes  bool
}

// NewStops returns the Stops of a member.
func NewStops(m *Member) *Stops {
	return &Stops{
		member: m, process: func(host uint64) uint64 { return m.raft.Peers().Process(host) },
		announced: map[uint64]announcedStop{}, forwarded: map[uint64]int{},
	}
}

// AnnounceStop tells the other hosts that this host is about to hand over. They then hand it no leader, and finish the
// publishes that need its copy.
func (s *Stops) AnnounceStop(ctx context.Context) { s.announce(ctx, announceStopPath) }

// AnnounceClose returns when the other hosts forward no publish to this host any more, and have read all its answers.
// A connection that is cut earlier leaves the outcome of a publish unknown.
func (s *Stops) AnnounceClose(ctx context.Context) { s.announce(ctx, announceClosePath) }

// announce calls the full hosts that are alive.
func (s *Stops) announce(ctx context.Context, path string) {
	ctx, cancel := context.WithTimeout(ctx, announceWithin)
	defer cancel()
	m := s.member
	var calls sync.WaitGroup
	defer calls.Wait()
	for _, h := range m.View().Hosts() {
		if alive, _ := m.raft.Alive(h.ID); !alive || h.ID == m.id || h.Role != catalog.HostFull {
			continue
		}
		calls.Go(func() {
			client, base := m.raft.Peers().Client(h.ID)
			_, err := connect.NewClient[wrapperspb.UInt64Value, emptypb.Empty](client, base+path).
				CallUnary(ctx, connect.NewRequest(wrapperspb.UInt64(m.id)))
			if err != nil { // An older version lacks the call, and notices the stop by the end of the connections.
				m.log.Debug("a host was not told of this stop", zap.Uint64("peer", h.ID), zap.Error(err))
			}
		})
	}
}

// Mount registers the other side of the announcements on the peer API.
func (s *Stops) Mount() {
	for path, take := range map[string]func(context.Context, uint64){
		announceStopPath: s.takeStop, announceClosePath: s.takeClose,
	} {
		serve := func(ctx context.Context,
			r *connect.Request[wrapperspb.UInt64Value]) (*connect.Response[emptypb.Empty], error) {
			if _, known := s.member.View().Host(r.Msg.GetValue()); known {
				take(ctx, r.Msg.GetValue())
			}
			return connect.NewResponse(&emptypb.Empty{}), nil
		}
		s.member.raft.Peers().Handle(path, connect.NewUnaryHandler(path, serve, connect.WithReadMaxBytes(maxAnnounceBytes)))
	}
}

func (s *Stops) takeStop(ctx context.Context, host uint64) {
	s.note(host, false)
	var strict sync.WaitGroup
	for _, part := range s.member.InService() {
		strict.Go(func() { part.AwaitStrict(ctx) })
	}
	strict.Wait()
}

func (s *Stops) takeClose(ctx context.Context, host uint64) {
	s.note(host, true)
	for s.awaits(host) && ctx.Err() == nil {
		select {
		case <-time.After(time.Millisecond):
		case <-ctx.Done():
		}
	}
}

func (s *Stops) note(host uint64, closes bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	maps.DeleteFunc(s.announced, func(_ uint64, a announcedStop) bool { return time.Since(a.at) >= stopLasts })
	s.announced[host] = announcedStop{s.process(host), time.Now(), closes}
}

// Stops says whether another host has announced its stop, and has not started again.
func (s *Stops) Stops(host uint64) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.stopsLocked(host)
}

func (s *Stops) stopsLocked(host uint64) bool {
	a, ok := s.announced[host]
	return ok && time.Since(a.at) < stopLasts && a.process == s.process(host)
}

func (s *Stops) awaits(host uint64) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.forwarded[host] > 0
}

// forward counts a publish that goes to a host, until answered is called; false if the host closes.
func (s *Stops) forward(host uint64) (answered func(), ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.announced[host].closes && s.stopsLocked(host) {
		return nil, false
	}
	s.forwarded[host]++
	return sync.OnceFunc(func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		if s.forwarded[host]--; s.forwarded[host] == 0 {
			delete(s.forwarded, host)
		}
	}), true
}

// Client is the client of a host's peer API for forwarded calls. A publish fails with SHUTTING_DOWN, and is not sent,
// once that host has announced its close.
func (s *Stops) Client(host uint64) (*http.Client, string) {
	client, base := s.member.raft.Peers().Client(host)
	return &http.Client{Transport: forwarder{s, host, client.Transport}}, base
}

type forwarder struct {
	stops *Stops
	host  uint64
	next  http.RoundTripper
}

func (f forwarder) RoundTrip(r *http.Request) (*http.Response, error) {
	if r.URL.Path != tierqv1connect.QueueServicePublishProcedure {
		return f.next.RoundTrip(r)
	}
	answered, ok := f.stops.forward(f.host)
	if !ok {
		_ = r.Body.Close()
		return nil, code.New(code.ShuttingDown, "host %d stops, and no other host leads the partition yet: "+
			"repeat after a pause", f.host)
	}
	resp, err := f.next.RoundTrip(r)
	if err != nil {
		answered()
		return nil, err
	}
	resp.Body = answerBody{resp.Body, answered}
	return resp, nil
}

// answerBody tells when an answer has been read.
type answerBody struct {
	io.ReadCloser
	closed func()
}

func (b answerBody) Close() error {
	defer b.closed()
	return b.ReadCloser.Close()
}
