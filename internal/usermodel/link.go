package usermodel

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"

	"connectrpc.com/connect"

	"github.com/tierq/tierq/internal/network"
	pb "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/api/tierq/v1/tierqv1connect"
	"github.com/tierq/tierq/queue/code"
)

// patience is the real time after which a fleet that does not answer, or does not deliver, is at fault.
const patience = 90 * time.Second

const pollEvery = 25 * time.Millisecond

var errUndecided = errors.New("the outcome of a change is unknown")

// api is one host's API. The Go client is of no use here: it repeats calls, and the model must know of each attempt.
type api struct {
	tierqv1connect.QueueServiceClient
	tierqv1connect.GroupServiceClient
	tierqv1connect.AdminServiceClient
	tierqv1connect.ScheduleServiceClient
	tierqv1connect.MessageServiceClient
	tierqv1connect.RedriveServiceClient
	tierqv1connect.HoldServiceClient
	tierqv1connect.MessageMoveServiceClient
}

type method[Q, A any] func(api, context.Context, *connect.Request[Q]) (*connect.Response[A], error)

// link makes one user's calls, one at a time. Copies share the connections.
type link struct {
	ctx      context.Context
	clock    func() time.Time
	hangUp   func()
	fleet    Fleet
	client   *http.Client
	hosts    []api
	turn     int     // selects the host
	during   span    // the last call
	refusals []error // of its attempts that were repeated
	// overQuota makes QUOTA_EXCEEDED final. Otherwise that refusal must end by itself: a host may count by a late
	// report.
	overQuota bool
}

func dial(ctx context.Context, fleet Fleet, clientOf func(http.RoundTripper) *http.Client) *link {
	transport := &http.Transport{DialContext: network.DialHTTP, MaxIdleConnsPerHost: stories}
	client := clientOf(transport)
	client.Timeout = patience
	l := &link{ctx: ctx, fleet: fleet, client: client, clock: fleet.Now, hangUp: transport.CloseIdleConnections}
	for _, addr := range fleet.Addrs() {
		l.hosts = append(l.hosts, api{
			tierqv1connect.NewQueueServiceClient(client, "http://"+addr),
			tierqv1connect.NewGroupServiceClient(client, "http://"+addr),
			tierqv1connect.NewAdminServiceClient(client, "http://"+addr),
			tierqv1connect.NewScheduleServiceClient(client, "http://"+addr),
			tierqv1connect.NewMessageServiceClient(client, "http://"+addr),
			tierqv1connect.NewRedriveServiceClient(client, "http://"+addr),
			tierqv1connect.NewHoldServiceClient(client, "http://"+addr),
			tierqv1connect.NewMessageMoveServiceClient(client, "http://"+addr),
		})
	}
	return l
}

func (l *link) now() span { return between(l.clock(), l.clock()) }

// repeatable makes a call that does no harm if the call takes effect twice, or late.
func repeatable[Q, A any](l *link, m method[Q, A], request *Q) (*A, error) {
	return call(l, m, request, true)
}

// call asks the hosts in turn until one answers or refuses for good. Unless the call is harmless, an attempt of
// unknown outcome ends it with errUndecided.
func call[Q, A any](l *link, m method[Q, A], request *Q, harmless bool) (*A, error) {
	l.refusals = nil
	for began := l.clock(); ; {
		answer, err := m(l.hosts[l.turn%len(l.hosts)], l.ctx, connect.NewRequest(request))
		l.during = between(began, l.clock())
		if err == nil {
			return answer.Msg, nil
		}
		detail := pb.DetailOf(err)
		switch {
		case detail != nil && !l.passes(code.Code(detail.Code)), l.clock().Sub(began) > patience:
			return nil, fmt.Errorf("%T{%v}: %w", request, request, err)
		case !harmless && detail.GetEffect() != pb.Effect_EFFECT_NONE:
			return nil, fmt.Errorf("%w: %T: %v", errUndecided, request, err)
		}
		l.refusals = append(l.refusals, err)
		if l.turn++; l.turn%len(l.hosts) == 0 {
			time.Sleep(pollEvery)
		}
	}
}

// passes says whether a refusal ends by itself, or at another host.
func (l *link) passes(c code.Code) bool {
	switch c {
	case code.QuotaExceeded:
		return !l.overQuota
	case code.QueueFull, code.ConsumerLimit:
		return false
	case code.ClockSkew, code.UnknownQueue, code.UnknownGroup: // a host may not have heard of the change yet
		return true
	}
	return c.Info().Class == code.ClassTransient || c.Info().Class == code.ClassRenegotiate
}

func codeOf(err error) code.Code { return code.Code(pb.DetailOf(err).GetCode()) }
