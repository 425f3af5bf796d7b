// Package sqs serves the API of Amazon SQS on the API port. docs/reference/sqs.md has the rules that users see, and
// DESIGN.md the reasons.
//
// The front only translates. Messages go through the handlers of tierq.v1, with the consumer group $default. Whatever
// else SQS keeps about a queue is in the queue's labels.
package sqs

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"strings"
	"time"

	"github.com/google/uuid"
	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/zap"
	"google.golang.org/protobuf/proto"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/node/api"
	"github.com/tierq/tierq/node/internal/admission"
	"github.com/tierq/tierq/node/internal/movetask"
	"github.com/tierq/tierq/node/internal/sqs/sigv4"
	"github.com/tierq/tierq/node/internal/sqs/wire"
	"github.com/tierq/tierq/queue"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/code"
)

const (
	targetPrefix = "AmazonSQS."
	// callTimeout bounds a request, beside the wait of a receive.
	callTimeout = 15 * time.Second
	// smallForm is above the size of every form that settles messages.
	smallForm = 4 << 10
	// clientGone is the code under which a request is counted whose client has not waited for the answer.
	clientGone = "ClientGone"
)

// Catalog is this host's access to the fleet's catalog.
type Catalog interface {
	// View may lag behind the fleet. Read does not.
	View() *catalog.View
	Read(context.Context) (*catalog.View, error)
	SetLabels(ctx context.Context, queueID, version uint64, labels map[string]string) error
	// Behind names a host that keeps a shard from a format level: one that is too old, and one that has not reported.
	Behind(shard uint64, level uint32) (older, unheard uint64)
}

// Keys finds whose an access key is.
type Keys interface {
	Signer(accessKeyID string) (secret string, caller api.Bearer, ok bool)
}

// Options connect the front to its host. All fields but the first four are required.
type Options struct {
	// URL begins the queue URLs of answers; "" stands for the address that the client has used.
	URL string
	// Signed refuses requests without a valid signature.
	Signed bool
	// FIFOPartitions is the number of partitions of a new FIFO queue that deduplicates by message group.
	FIFOPartitions uint32
	// Deletions, if set, refuses the name of a queue that was just deleted.
	Deletions *Deletions

	Services api.Services
	Catalog  Catalog
	Keys     Keys
	Tasks    *movetask.Tasks
	Gate     *admission.Gate
	Trail    api.Trail
	// Policies returns, by queue of the caller's tenant, the policy of one group as the hosts have lately reported it.
	Policies func(ctx context.Context, group string) (map[string]*tierqv1.GroupConfig, error)
	// Seat lets a receive count against its tenant's quota of waiting calls, until leave is called.
	Seat func(context.Context) (_ context.Context, leave func())
	// CheckBrowser refuses a request of a foreign web page.
	CheckBrowser func(*http.Request) error
	// Now reads the fleet's time, and fails while this host's clock is refused.
	Now        func() (queue.Stamp, error)
	OnRefusal  func(code.Code)
	Logger     *zap.Logger
	Registerer prometheus.Registerer
}

type front struct {
	Options
	rest      http.Handler
	retries   *retriedReceives
	producers producers
	requests  *prometheus.CounterVec
}

// Front serves the requests of SQS, and passes all others to rest.
func Front(o Options, rest http.Handler) http.Handler {
	f := &front{Options: o, rest: rest, retries: newRetriedReceives()}
	f.requests = prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "tierq_sqs_requests_total", Help: "SQS requests that this host has answered, by action and error code.",
	}, []string{"action", "code"})
	o.Registerer.MustRegister(f.requests)
	return f
}

// claim is what a request's head says about being for SQS.
type claim uint8

const (
	notSQS claim = iota
	asJSON
	asQuery
	// asForm is a form that is for SQS only if its body has an Action.
	asForm
)

func claimOf(r *http.Request) claim {
	switch path := r.URL.Path; {
	case strings.HasPrefix(path, "/tierq.v1."):
		return notSQS
	case strings.HasPrefix(r.Header.Get("X-Amz-Target"), targetPrefix):
		return asJSON
	case sigv4.Present(r):
		return asQuery
	case strings.HasPrefix(path, "/v1/"): // `curl -d` calls every body of the plain HTTP API a form.
		return notSQS
	case r.URL.RawQuery != "" && r.URL.Query().Has("Action"):
		return asQuery
	case hasForm(r):
		return asForm
	}
	return notSQS
}

func hasForm(r *http.Request) bool {
	mediaType, _, _ := strings.Cut(r.Header.Get("Content-Type"), ";")
	return r.Method == http.MethodPost &&
		strings.EqualFold(strings.TrimSpace(mediaType), "application/x-www-form-urlencoded")
}

// call is one request.
type call struct {
	*front
	*wire.Request
	http   *http.Request
	claim  claim
	reply  wire.Reply
	caller caller
	// denied is why the caller is refused; 0 if the caller is not.
	denied code.Code
	// unsent undoes a receive whose answer has not reached the client.
	unsent func()
}

func (f *front) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	claim := claimOf(r)
	if claim == notSQS {
		f.rest.ServeHTTP(w, r)
		return
	}
	c := &call{front: f, Request: new(wire.Request), http: r, claim: claim}
	c.reply = wire.Reply{Protocol: wire.Query, RequestID: uuid.NewString()}
	if claim == asJSON {
		c.reply.Protocol, c.Action = wire.JSON, strings.TrimPrefix(r.Header.Get("X-Amz-Target"), targetPrefix)
	} else if strings.HasPrefix(r.Header.Get("Accept"), "application/json") {
		c.reply.Protocol = wire.QueryJSON
	}
	// A refused request passes the gate too, which gets the answer to a client that is still sending.
	refusal := c.identify()
	procedure := &admission.Procedure{
		Raw:     &admission.Raw{Measure: measure, Decode: c.decode},
		Publish: strings.HasPrefix(c.Action, "Send") || claim != asJSON && r.ContentLength > smallForm,
	}
	f.Gate.Serve(w, r, admission.Caller{Tenant: cmp.Or(c.caller.Tenant, catalog.DefaultTenant)}, procedure,
		http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if refusal != nil {
				c.refuse(w, refusal)
				return
			}
			c.serve(w, r)
		}))
}

func measure(body []byte) (int, error) {
	if len(body) > wire.MaxBodyBytes {
		return 0, tooLarge()
	}
	return wire.Cost(body), nil
}

func tooLarge() error {
	return wire.RequestTooLarge.With("The request is larger than %d bytes.", wire.MaxBodyBytes)
}

func (c *call) decode(body []byte, _ proto.Message) (err error) {
	if err := c.verify(body); err != nil {
		return err
	}
	var r *wire.Request
	switch {
	case c.claim == asJSON:
		r, err = wire.DecodeJSON(c.Action, body)
	case hasForm(c.http):
		r, err = wire.DecodeForm(c.http.URL.RawQuery, body)
	default:
		r, err = wire.DecodeForm(c.http.URL.RawQuery, nil)
	}
	if err == nil {
		c.Request = r
	}
	return err
}

func (c *call) read(ctx context.Context) (*admission.Hold, error) {
	if c.http.ContentLength > wire.MaxBodyBytes {
		return nil, tooLarge()
	}
	hold, err := admission.CallOf(ctx).Receive(ctx, nil)
	if code.Is(err, code.TooLarge, code.BatchTooLarge) {
		return nil, tooLarge()
	}
	if code.Is(err, code.Malformed) {
		return nil, wire.Serialization.With("The body cannot be read.")
	}
	return hold, err
}

func (c *call) serve(w http.ResponseWriter, r *http.Request) {
	hold, err := c.read(r.Context())
	if err != nil {
		c.refuse(w, err)
		return
	}
	if c.claim == asForm && c.Action == "" {
		hold.Release()
		c.rest.ServeHTTP(w, r)
		return
	}
	result, err := c.run(r.Context(), hold)
	if err == nil && c.unsent != nil && r.Context().Err() != nil {
		c.unsent()
		err = context.Canceled
	}
	if err != nil {
		c.refuse(w, err)
		return
	}
	c.count("OK")
	err = c.reply.Answer(w, c.Action, result)
	if c.unsent != nil && (err != nil || http.NewResponseController(w).Flush() != nil) {
		c.unsent()
	}
}

func (c *call) run(ctx context.Context, hold *admission.Hold) (any, error) {
	defer hold.Served()
	a, err := c.action()
	if err != nil {
		return nil, err
	}
	if ctx, err = c.authorize(ctx, a.roles); err != nil {
		return nil, err
	}
	if err := c.permitAction(ctx, a.roles); err != nil {
		return nil, err
	}
	timeout := callTimeout
	if a.polls { // A long poll holds nothing while it waits.
		timeout += maxWaitSeconds * time.Second
		hold.Release()
	}
	ctx, cancel := context.WithTimeout(hold.Context(ctx), timeout)
	defer cancel()
	return c.serveRecorded(ctx, a)
}

func (c *call) refuse(w http.ResponseWriter, err error) {
	if c.denied != 0 {
		c.recordRefusal(c.denied)
	}
	if c.abandoned(err) {
		c.count(clientGone)
		// A client that has only closed its sending side still reads the fault.
		c.reply.Refuse(w, wire.ServiceUnavailable.With("The connection was closed before the answer: call again."))
		return
	}
	fault := c.faultOf(err)
	c.count(fault.Code)
	c.reply.Refuse(w, fault)
}

// abandoned reports whether a call has failed only because its client has left. A call that has met a fault of
// the fleet before ends with that fault.
func (c *call) abandoned(err error) bool {
	_, own := errors.AsType[*wire.Fault](err)
	cutShort := errors.Is(err, context.Canceled) || refused(err, code.DeadlineExceeded)
	return !own && cutShort && c.http.Context().Err() != nil
}

func (c *call) count(code string) { c.requests.WithLabelValues(c.knownAction(), code).Inc() }

func (c *call) knownAction() string {
	if _, known := actions[c.Action]; !known {
		return "unknown"
	}
	return c.Action
}
