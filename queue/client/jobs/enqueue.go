package jobs

import (
	"context"
	"encoding/json"
	"slices"
	"time"

	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/queue/code"
)

// Queue is where a producer puts jobs.
type Queue struct {
	// Client and Name are required. The queue must exist.
	Client *client.Client
	Name   string
	// OnEnqueue, if set, may change each message before it is published. tracing.Inject fits here.
	OnEnqueue func(context.Context, *client.Message)
}

// Options are the optional parts of one job. They have the meanings and limits of the fields of [client.Message].
type Options struct {
	// Key orders the jobs of one key, in a queue with key order.
	Key string
	// DedupID drops a second job of the same id, whatever its kind, within the queue's dedup window.
	DedupID string
	// Delay or Due hides the job until then.
	Delay time.Duration
	Due   time.Time
	// TTL drops the job if it is not done by then.
	TTL time.Duration
	// Headers must not name KindHeader.
	Headers []client.Header
	// Priority is 0 to 9, which goes first.
	Priority uint8
}

// Enqueue stores one job in q, and waits for the answer as [client.Client.Publish] does. The result's ID method
// returns the job's id. An error is a *code.Error.
func (k Kind[T]) Enqueue(ctx context.Context, q Queue, payload T) (client.Published, error) {
	return k.EnqueueWith(ctx, q, payload, Options{})
}

// EnqueueWith is Enqueue with options.
func (k Kind[T]) EnqueueWith(ctx context.Context, q Queue, payload T, o Options) (client.Published, error) {
	if q.Client == nil || q.Name == "" {
		return client.Published{}, code.New(code.InvalidArgument, "a jobs.Queue needs both Client and Name")
	}
	m, err := k.Message(payload, o)
	if err != nil {
		return client.Published{}, err
	}
	if q.OnEnqueue != nil {
		q.OnEnqueue(ctx, &m)
	}
	results, err := q.Client.Publish(ctx, q.Name, m)
	if len(results) == 0 {
		return client.Published{}, err
	}
	return results[0], err
}

// Message returns a job as a message, for a batch or for [client.Client.PublishAsync]. An error is a *code.Error.
func (k Kind[T]) Message(payload T, o Options) (client.Message, error) {
	if err := checkKind(string(k)); err != nil {
		return client.Message{}, invalid("", err)
	}
	if slices.ContainsFunc(o.Headers, func(h client.Header) bool { return h.Name == KindHeader }) {
		return client.Message{}, code.New(code.InvalidArgument,
			"Options.Headers has %q, which names the job's kind: use another name", KindHeader)
	}
	body, err := json.Marshal(&payload) // The pointer finds a MarshalJSON of either receiver, as decoding does.
	if err != nil {
		return client.Message{}, invalid("the payload has no JSON form: ", err)
	}
	return client.Message{
		Body: body, Headers: append([]client.Header{{Name: KindHeader, Value: []byte(k)}}, o.Headers...),
		Key: []byte(o.Key), DedupID: []byte(o.DedupID), Delay: o.Delay, Due: o.Due, TTL: o.TTL, Priority: o.Priority,
	}, nil
}

func invalid(prefix string, cause error) error {
	return &code.Error{Code: code.InvalidArgument, Effect: code.EffectNone, Text: prefix + cause.Error(), Cause: cause}
}
