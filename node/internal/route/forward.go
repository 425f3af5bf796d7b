package route

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"sync"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	"github.com/tierq/tierq/node/internal/apierror"
	"github.com/tierq/tierq/queue/code"
)

// Forward makes a call at a host, and once more if that host names a better one: the place may have moved, and a host
// without a replica of the partition does not know a group's home.
func Forward[Resp, Req any](ctx context.Context, r *Router, host uint64, m *Req) (*Resp, error) {
	r.OnForward()
	out, err := Ask[Resp](ctx, r, host, m)
	if next := r.nextHop(host, err); next != 0 {
		r.OnForward()
		return Ask[Resp](ctx, r, next, m)
	}
	return out, err
}

// Ask makes the unary call that takes m at one host's peer API. An error is that host's refusal, or a *code.Error.
func Ask[Resp, Req any](ctx context.Context, r *Router, host uint64, m *Req) (*Resp, error) {
	if r.MayAsk != nil {
		if err := r.MayAsk(host, any(m).(proto.Message)); err != nil {
			return nil, err
		}
	}
	client, base := r.Peer(host)
	url := base + procedures()[any(m).(proto.Message).ProtoReflect().Descriptor()]
	// The Connect protocol needs no trailers, and so fewer writes than gRPC.
	out, err := Call(ctx, connect.NewClient[Req, Resp](client, url).CallUnary, m)
	if err != nil {
		return nil, failure(host, err)
	}
	r.passAnswer(any(out).(proto.Message))
	return out, nil
}

// procedures returns the path of each unary call of tierq.v1 by the type of its request.
var procedures = sync.OnceValue(func() map[protoreflect.MessageDescriptor]string {
	paths := map[protoreflect.MessageDescriptor]string{}
	protoregistry.GlobalFiles.RangeFilesByPackage("tierq.v1", func(file protoreflect.FileDescriptor) bool {
		for i := range file.Services().Len() {
			service := file.Services().Get(i)
			for j := range service.Methods().Len() {
				if m := service.Methods().Get(j); !m.IsStreamingClient() {
					paths[m.Input()] = fmt.Sprintf("/%s/%s", service.FullName(), m.Name())
				}
			}
		}
		return true
	})
	return paths
})

// nextHop returns the host that a refusal without effect names as the right one, unless that is the host that was
// asked, or this one.
func (r *Router) nextHop(asked uint64, err error) uint64 {
	if err == nil {
		return 0
	}
	e := apierror.Of(err)
	next := cmp.Or(e.HomeHost, e.LeaderHost)
	if !redirects(e) || e.Effect != code.EffectNone || next == asked || next == r.Self() {
		return 0
	}
	return next
}

// unreachedRetry is the pause in milliseconds before a caller repeats a call whose host does not listen. That host has
// probably ended, and this host learns so in less time.
const unreachedRetry = 50

// failure passes a host's refusal on, and turns a transport failure into an unknown outcome.
func failure(host uint64, err error) error {
	if ce, ok := errors.AsType[*connect.Error](err); ok && len(ce.Details()) > 0 {
		return passRefusal(ce)
	}
	if connect.CodeOf(err) == connect.CodeUnimplemented {
		return code.New(code.Malformed, "host %d runs an older version without this call: finish the upgrade", host)
	}
	if e := code.Of(err); e != nil && e.Code == code.ShuttingDown { // Router.Peer's client has not sent the call.
		return e
	}
	if op, ok := errors.AsType[*net.OpError](err); ok && op.Op == "dial" {
		return &code.Error{Code: code.Unavailable, Effect: code.EffectNone, RetryAfterMs: unreachedRetry, Cause: err}
	}
	return code.Maybe(code.QuorumLost, err, "the host that serves this did not answer: the outcome is unknown")
}
