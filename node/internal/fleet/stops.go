package fleet

import (
	"context"
	"maps"
	"net/http"
	"sync"
	"time"

	"connectrpc.com/connect"
	"go.uber.org/zap"
	"google.golang.org/protobuf/types/known/emptypb"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/tierq/tierq/host/catalog"
)

const (
	// stopPath is a unary call of the peer API, whose request is the id of a host that is about to stop.
	stopPath = "/tierq.peer.v1.StopService/Announce"
	// stopLasts is for how long an announcement holds if its process is not replaced.
	stopLasts = 30 * time.Second
	// announceWithin bounds the wait for the answers.
	announceWithin = 2 * time.Second
	maxStopBytes   = 64
)

// Stops tells the other hosts of this host's stop, and remembers theirs.
type Stops struct {
	member *Member

	mu        sync.Mutex
	announced map[uint64]announcedStop // by host
}

type announcedStop struct {
	process uint64
	at      time.Time
}

// NewStops returns the Stops of a member.
func NewStops(m *Member) *Stops { return &Stops{member: m, announced: map[uint64]announcedStop{}} }

// Stops says whether another host has announced its stop, and has not started again.
func (s *Stops) Stops(host uint64) bool {
	s.mu.Lock()
	a, ok := s.announced[host]
	s.mu.Unlock()
	return ok && time.Since(a.at) < stopLasts && a.process == s.member.raft.Peers().Process(host)
}

// Announce tells the full hosts that are alive that this host stops. They then hand it no leader, and finish the
// publishes that need its copy. Announce returns how many hosts it has asked.
func (s *Stops) Announce(ctx context.Context) (asked int) {
	ctx, cancel := context.WithTimeout(ctx, announceWithin)
	defer cancel()
	m := s.member
	var calls sync.WaitGroup
	defer calls.Wait()
	for _, h := range m.View().Hosts() {
		if alive, _ := m.raft.Alive(h.ID); !alive || h.ID == m.id || h.Role != catalog.HostFull {
			continue
		}
		asked++
		calls.Go(func() {
			client, base := m.raft.Peers().Client(h.ID)
			_, err := connect.NewClient[wrapperspb.UInt64Value, emptypb.Empty](client, base+stopPath).
				CallUnary(ctx, connect.NewRequest(wrapperspb.UInt64(m.id)))
			if err != nil { // An older version lacks the call, and notices the stop by the end of the connections.
				m.log.Debug("a host was not told of this stop", zap.Uint64("peer", h.ID), zap.Error(err))
			}
		})
	}
	return asked
}

// Handler returns the other side of Announce, for the peer API.
func (s *Stops) Handler() (string, http.Handler) {
	return stopPath, connect.NewUnaryHandler(stopPath, s.take, connect.WithReadMaxBytes(maxStopBytes))
}

func (s *Stops) take(ctx context.Context,
	r *connect.Request[wrapperspb.UInt64Value]) (*connect.Response[emptypb.Empty], error) {
	if _, known := s.member.View().Host(r.Msg.GetValue()); known {
		s.note(r.Msg.GetValue())
		var strict sync.WaitGroup
		for _, part := range s.member.InService() {
			strict.Go(func() { part.AwaitStrict(ctx) })
		}
		strict.Wait()
	}
	return connect.NewResponse(&emptypb.Empty{}), nil
}

func (s *Stops) note(host uint64) {
	process := s.member.raft.Peers().Process(host)
	s.mu.Lock()
	defer s.mu.Unlock()
	maps.DeleteFunc(s.announced, func(_ uint64, a announcedStop) bool { return time.Since(a.at) >= stopLasts })
	s.announced[host] = announcedStop{process, time.Now()}
}
