package api

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"connectrpc.com/connect"

	"github.com/tierq/tierq/internal/ctxtime"
	"github.com/tierq/tierq/internal/ensure"
	"github.com/tierq/tierq/node/internal/route"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/code"
)

// The pause between two rounds of a declaration is random below a bound, which doubles from the first to the longest.
const (
	firstRoundPause   = 20 * time.Millisecond
	longestRoundPause = 500 * time.Millisecond
)

// declareService implements tierq.v1.DeclareService. The host that took a call applies the rules of package ensure, and
// forwards only the calls that they make.
type declareService struct{ *Server }

func (s declareService) EnsureQueue(ctx context.Context,
	req *connect.Request[tierqv1.EnsureQueueRequest]) (*connect.Response[tierqv1.EnsureQueueResponse], error) {
	m := req.Msg
	if err := validName("name", m.GetName()); err != nil {
		return nil, err
	}
	if m.GetWitnesses() != 0 && m.GetReplicas() == 0 {
		return nil, code.New(code.InvalidArgument, "witnesses: needs replicas: use 2 replicas with 1 witness")
	}
	var warned warnings
	err := repeatRounds(ctx, ensure.Queue(callerFleet(s), &tierqv1.CreateQueueRequest{
		Name: m.Name, Options: m.Options, Partitions: m.Partitions, Replicas: m.Replicas, Witnesses: m.Witnesses,
	}, warned.add))
	return route.Answer(&tierqv1.EnsureQueueResponse{Warnings: warned}, inTenant(ctx, err))
}

func (s declareService) EnsureGroup(ctx context.Context,
	req *connect.Request[tierqv1.EnsureGroupRequest]) (*connect.Response[tierqv1.EnsureGroupResponse], error) {
	m := req.Msg
	want := &tierqv1.CreateGroupRequest{
		Queue: m.Queue, Name: groupName(m.Name), Config: cmp.Or(m.Config, &tierqv1.GroupConfig{}), Start: m.Start,
	}
	_, badStart := startOf(want.Start)
	if err := cmp.Or(validGroup("name", want.Name), badStart, want.Config.Filter.Validate()); err != nil {
		return nil, err
	}
	var warned warnings
	rule := ensure.FilterRule{Replace: m.ReplaceFilter, FilterOption: "its filter option", ReplaceOption: "replace_filter"}
	err := repeatRounds(ctx, ensure.Group(callerFleet(s), want, rule, warned.add))
	return route.Answer(&tierqv1.EnsureGroupResponse{Warnings: warned}, err)
}

func (s declareService) EnsureSchedule(ctx context.Context,
	req *connect.Request[tierqv1.EnsureScheduleRequest]) (*connect.Response[tierqv1.EnsureScheduleResponse], error) {
	m := req.Msg
	_, badSpec := ScheduleSpecOf(m.GetSpec())
	if err := cmp.Or(validName("name", m.GetName()), badSpec); err != nil {
		return nil, err
	}
	var warned warnings
	err := ensure.Schedule(ctx, callerFleet(s), m.Queue, m.Name, m.Spec, warned.add)
	return route.Answer(&tierqv1.EnsureScheduleResponse{Warnings: warned}, err)
}

// warnings has each sentence once, although every round may give it.
type warnings []string

func (w *warnings) add(text string, filter []string) {
	if filter != nil {
		text = fmt.Sprintf("%s (the filter is %q)", text, filter)
	}
	if !slices.Contains(*w, text) {
		*w = append(*w, text)
	}
}

// repeatRounds repeats a round while it asks for that, until ctx ends. Once a round's outcome was unknown, so is that
// of a failure.
func repeatRounds(ctx context.Context, round ensure.Round) error {
	maybe := false
	for bound := firstRoundPause; ; bound = min(2*bound, longestRoundPause) {
		again, err := round(ctx)
		e := code.Of(err)
		switch {
		case again && ctxtime.Sleep(ctx, rand.N(bound)) == nil:
			maybe = maybe || e == nil || e.Effect == code.EffectMaybe
		case again:
			return code.Maybe(code.QuorumLost, err, "the time ran out before the declaration was complete: repeat it")
		case maybe:
			return afterChange(err)
		default:
			return err
		}
	}
}
