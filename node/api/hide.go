package api

import (
	"cmp"
	"context"
	"regexp"
	"strings"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protopath"
	"google.golang.org/protobuf/reflect/protorange"
	"google.golang.org/protobuf/reflect/protoreflect"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/api/tierq/v1/tierqv1connect"
	"github.com/tierq/tierq/queue/code"
)

// HiddenQueue stands in an answer for the name of a queue outside the caller's grants. No queue can have this name.
const HiddenQueue = "(hidden)"

// grantsHeader carries the caller's grants with the forwarded calls of wordsOtherQueues.
const grantsHeader = "Tierq-Grants"

// wordsOtherQueues holds the calls whose sentences can name another queue than the request does.
//
// These calls carry the grants when they are forwarded. The monitor caches findings by tenant and grants.
var wordsOtherQueues = map[string]bool{
	tierqv1connect.AdminServiceExplainGroupProcedure:   true,
	tierqv1connect.AdminServiceConfigureGroupProcedure: true,
	tierqv1connect.GroupServiceCreateGroupProcedure:    true,
}

type readerKey struct{}

// ReaderOf returns the grants of the caller that will read a sentence, also if another host has forwarded the call.
func ReaderOf(ctx context.Context) Grants {
	forwarded, _ := ctx.Value(readerKey{}).(Grants)
	return cmp.Or(RightsOf(ctx).Grants, forwarded)
}

// Name returns a queue's name or HiddenQueue. The empty name stays.
func (g Grants) Name(queueName string) string {
	if queueName == "" || g.Show(queueName) {
		return queueName
	}
	return HiddenQueue
}

// Parked returns the reason, without what it says of a hidden queue. p may be nil.
func (g Grants) Parked(p *ParkedExport) *ParkedExport {
	if p == nil || g.Name(p.Queue) != HiddenQueue {
		return p
	}
	hidden := *p
	hidden.Queue, hidden.Text = HiddenQueue, p.Code.Info().Text
	return &hidden
}

var queueARN = regexp.MustCompile(`arn:[^:"]*:sqs:[^:"]*:[^:"]*:[\w.-]+`)

// Attribute returns an attribute or a label of SQS, with HiddenQueue in the ARNs of hidden queues.
func (g Grants) Attribute(value string) string {
	if g == "" {
		return value
	}
	return queueARN.ReplaceAllStringFunc(value, func(arn string) string {
		name := strings.LastIndexByte(arn, ':') + 1
		return arn[:name] + g.Name(arn[name:])
	})
}

// Hidden returns a copy of a message without the names of hidden queues, or the message itself if there are no grants.
func Hidden[M proto.Message](g Grants, m M) M {
	if g == "" {
		return m
	}
	m = proto.CloneOf(m)
	_ = protorange.Range(m.ProtoReflect(), func(at protopath.Values) error { // fails only if this function does
		if part, ok := at.Index(-1).Value.Interface().(protoreflect.Message); ok && part.IsValid() {
			g.hideIn(part.Interface())
		}
		return nil
	})
	return m
}

func (g Grants) hideIn(m proto.Message) {
	var attributes map[string]string
	switch m := m.(type) {
	case *tierqv1.GroupConfig:
		m.DeadLetterQueue = g.Name(m.DeadLetterQueue)
	case *tierqv1.ParkedExport:
		p := g.Parked(&ParkedExport{Code: code.Code(m.Code), Text: m.Text, Queue: m.DeadLetterQueue})
		m.DeadLetterQueue, m.Text = p.Queue, p.Text
	case *tierqv1.LetterSelection:
		if m.FormerQueue = g.Name(m.FormerQueue); m.FormerQueue == HiddenQueue {
			m.FormerGroup = ""
		}
	case *tierqv1.Redrive:
		if g.Name(m.GetLetters().GetDeadLetterQueue()) == HiddenQueue {
			if m.Letters.DeadLetterQueue = new(HiddenQueue); m.Problem != nil {
				m.Problem.Text = code.Code(m.Problem.Code).Info().Text
			}
		}
	case *tierqv1.MessageMove:
		if g.Name(m.GetSpec().GetToQueue()) == HiddenQueue {
			if m.Spec.ToQueue, m.Spec.ToGroup = HiddenQueue, ""; m.Problem != nil {
				m.Problem.Text = code.Code(m.Problem.Code).Info().Text
			}
		}
	case *tierqv1.Queue:
		attributes = m.Labels
	case *tierqv1.GetQueueStatsResponse:
		attributes = m.SqsAttributes
	}
	for key, value := range attributes {
		attributes[key] = g.Attribute(value)
	}
}

// hideAnswer replaces the fields of an answer. The parts that it shares with other answers stay as they are.
func (g Grants) hideAnswer(answer proto.Message) {
	if g == "" {
		return
	}
	switch answer.(type) {
	case *tierqv1.PublishResponse, *tierqv1.ReceiveResponse, *tierqv1.ClaimIdleResponse, *tierqv1.SettleResponse,
		*tierqv1.BrowseResponse, *tierqv1.FindMessagesResponse: // frequent or large, and about messages only
		return
	case *tierqv1.GetJobResponse: // showMoves has hidden the names.
		return
	}
	Hidden(g, answer).ProtoReflect().Range(func(f protoreflect.FieldDescriptor, v protoreflect.Value) bool {
		answer.ProtoReflect().Set(f, v)
		return true
	})
}
