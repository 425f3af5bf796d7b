package clienttest

import (
	"context"
	"reflect"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/code"
)

// The calls that EnsureQueue and EnsureGroup make change the fleet's state, unless the test has set an Answer.
// The fleet fills in no defaults, and versions begin at 0.

// answerOr answers as the test has said, or else from the state of a queue.
func answerOr[Req, Res any](f *Fleet, r *connect.Request[Req], queue string,
	state func(*queueState) (*Res, error)) (*connect.Response[Res], error) {
	f.mu.Lock()
	_, set := f.answers[reflect.TypeFor[Req]()]
	f.mu.Unlock()
	if set {
		return answer[Req, Res](f, r)
	}
	return inQueue(&view{&Host{f: f}}, queue, func(_ *Fleet, q *queueState) (*Res, error) { return state(q) })
}

func (v adminView) ConfigureQueue(_ context.Context,
	r *connect.Request[tierqv1.ConfigureQueueRequest]) (*connect.Response[tierqv1.ConfigureQueueResponse], error) {
	return answerOr(v.f, r, r.Msg.Queue, func(q *queueState) (*tierqv1.ConfigureQueueResponse, error) {
		if r.Msg.Options.GetVersion() != q.options.GetVersion() {
			return nil, refuse(code.MutationFenced, "")
		}
		options := &tierqv1.QueueOptions{}
		proto.Merge(options, r.Msg.Options)
		options.Version++
		for _, part := range q.parts {
			part.options = options
		}
		return &tierqv1.ConfigureQueueResponse{Queue: v.f.wireLocked(r.Msg.Queue, q)}, nil
	})
}

func (v adminView) GrowQueue(_ context.Context,
	r *connect.Request[tierqv1.GrowQueueRequest]) (*connect.Response[tierqv1.GrowQueueResponse], error) {
	return answerOr(v.f, r, r.Msg.Queue, func(q *queueState) (*tierqv1.GrowQueueResponse, error) {
		v.f.growLocked(q, int(r.Msg.Partitions))
		return &tierqv1.GrowQueueResponse{Queue: v.f.wireLocked(r.Msg.Queue, q)}, nil
	})
}

func (v adminView) ConfigureGroup(_ context.Context,
	r *connect.Request[tierqv1.ConfigureGroupRequest]) (*connect.Response[tierqv1.ConfigureGroupResponse], error) {
	m := r.Msg
	return answerOr(v.f, r, m.Queue, func(q *queueState) (*tierqv1.ConfigureGroupResponse, error) {
		first := q.groups[m.Name]
		switch {
		case first == nil:
			return nil, refuse(code.UnknownGroup, "")
		case first.version != m.ExpectedVersion:
			return nil, refuse(code.MutationFenced, "")
		}
		if m.Config != nil && m.Config.Limits == nil {
			m.Config.Limits = first.config.GetLimits()
		}
		if m.Config != nil && m.Config.Filter == nil {
			m.Config.Filter = first.config.GetFilter()
		}
		for _, g := range v.f.groupParts(m.Queue, m.Name) {
			g.config, g.version = m.Config, m.ExpectedVersion+1
		}
		return &tierqv1.ConfigureGroupResponse{Group: v.f.groupLocked(m.Queue, m.Name, q, first)}, nil
	})
}
