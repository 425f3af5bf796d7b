package api

import (
	"slices"

	"google.golang.org/protobuf/proto"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/code"
)

// isLook says whether a request that may go to another host only shows something.
func isLook(m proto.Message) bool {
	switch m.(type) {
	case *tierqv1.DescribeQueueRequest, *tierqv1.ListGroupsRequest, *tierqv1.ListConsumersRequest,
		*tierqv1.ExplainGroupRequest, *tierqv1.ListDeadLettersRequest, *tierqv1.ListDeadReasonsRequest,
		*tierqv1.ListDelayedRequest, *tierqv1.BrowseRequest, *tierqv1.LookupPublishRequest,
		*tierqv1.ShardDigestRequest, *tierqv1.ShardDiffRequest, *tierqv1.ListEventsRequest,
		*tierqv1.ListSchedulesRequest, *tierqv1.FindMessagesRequest, *tierqv1.ListHoldsRequest,
		*tierqv1.GetJobRequest:
		return true
	}
	return false
}

// lookRetry is when a caller should repeat a look at a silent host, in milliseconds. Its work moves within seconds.
const lookRetry = 200

// mayLook refuses at once to ask a host that would not answer. A call that changes something is still tried: the host
// may only be slow, and a refusal would cost more than the wait.
func (f Fleet) mayLook(host uint64) error {
	i := slices.IndexFunc(f.Hosts, func(h HostInfo) bool { return h.ID == host })
	if i < 0 {
		return nil
	}
	state := f.Hosts[i].Health.State
	heardByOthers := state != "" && state != tierqv1.HealthGone
	var e *code.Error
	switch {
	case !f.Hosts[i].Alive && !heardByOthers:
		e = code.New(code.Unavailable, "host %d is silent: start it, or see its log", host)
	case !f.Hosts[i].Alive || slices.Contains(f.CutLinks, CutLink{From: f.Self, To: host, Relay: 0}):
		e = code.New(code.Unavailable, "host %d does not reach the peer port of host %d: ask host %[2]d itself, "+
			"and run `tierq doctor`", f.Self, host)
		e.LeaderHost, e.LeaderAPI, e.HomeHost, e.HomeAPI = host, f.Hosts[i].API, host, f.Hosts[i].API
	default:
		return nil
	}
	e.RetryAfterMs = lookRetry
	return e
}

// mayAsk is route.Router.MayAsk.
func (o Options) mayAsk(host uint64, m proto.Message) error {
	switch {
	case isLook(m):
		return o.Backend.Fleet().mayLook(host)
	case o.Level != nil:
		return o.Level.mayAsk(host, m)
	}
	return nil
}
