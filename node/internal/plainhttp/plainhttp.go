// Package plainhttp is the front for callers that have only curl or an HTTP library: POST /v1/queues/{queue}/....
// openapi.yaml describes it.
//
// The front only translates. Each request becomes one call of tierq.v1, and passes the guard, the budget, the
// interceptors and the handler of that call. A status of 2xx means that all of the request was done.
package plainhttp

import (
	"cmp"
	"context"
	_ "embed"
	"net/http"
	"net/url"
	"strings"

	"connectrpc.com/connect"

	"github.com/tierq/tierq/node/internal/admission"
	"github.com/tierq/tierq/node/internal/apierror"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/api/tierq/v1/tierqv1connect"
	"github.com/tierq/tierq/queue/code"
)

const (
	prefix      = "/v1/"
	queuesPath  = prefix + "queues/"
	openAPIPath = prefix + "openapi.yaml"
)

//go:embed openapi.yaml
var openAPI []byte

type (
	publishResponse = connect.Response[tierqv1.PublishResponse]
	receiveResponse = connect.Response[tierqv1.ReceiveResponse]
	settleResponse  = connect.Response[tierqv1.SettleResponse]
)

// Queues is the part of tierq.v1.QueueService that the front calls.
type Queues interface {
	Publish(context.Context, *connect.Request[tierqv1.PublishRequest]) (*publishResponse, error)
}

// Groups is the part of tierq.v1.GroupService that the front calls.
type Groups interface {
	Receive(context.Context, *connect.Request[tierqv1.ReceiveRequest]) (*receiveResponse, error)
	Ack(context.Context, *connect.Request[tierqv1.AckRequest]) (*settleResponse, error)
	Nack(context.Context, *connect.Request[tierqv1.NackRequest]) (*settleResponse, error)
	Reject(context.Context, *connect.Request[tierqv1.RejectRequest]) (*settleResponse, error)
	Release(context.Context, *connect.Request[tierqv1.ReleaseRequest]) (*settleResponse, error)
	Extend(context.Context, *connect.Request[tierqv1.ExtendRequest]) (*settleResponse, error)
}

// Options connect the front to a server of tierq.v1. All fields are required.
type Options struct {
	Queues Queues
	Groups Groups
	Jobs   tierqv1connect.JobServiceHandler
	// Guard checks tokens and quotas. It sees each request under the path of the request's call in tierq.v1.
	Guard func(http.Handler) http.Handler
	// Gate is the budget of requests, and Tenant names the account of a guarded request; "" is the default tenant.
	Gate   *admission.Gate
	Tenant func(context.Context) string
	// Intercept wraps a handler as for a unary call. It reads the request from the gate, and counts its errors.
	Intercept func(connect.UnaryFunc) connect.UnaryFunc
	// GiveBack releases messages that did not reach their consumer, even if ctx has ended.
	GiveBack  func(ctx context.Context, queue, group string, unsent []*tierqv1.Message)
	OnRefusal func(code.Code)
}

type front struct {
	Options
	guarded http.Handler
}

// New returns the handler of all paths below /v1/.
func New(o Options) http.Handler {
	f := &front{Options: o}
	f.guarded = o.Guard(http.HandlerFunc(f.admit))
	return f
}

// Split sends the front's requests to plain, and all others to rest.
func Split(plain, rest http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.HasPrefix(r.URL.Path, prefix) {
			plain.ServeHTTP(w, r)
			return
		}
		rest.ServeHTTP(w, r)
	})
}

// Owns reports whether a request is for the front, also while the guard has the request.
func Owns(r *http.Request) bool {
	return strings.HasPrefix(r.URL.Path, prefix) || r.Context().Value(callKey{}) != nil
}

// QueueOf returns the queue in the path of a request that the guard has, or "".
func QueueOf(r *http.Request) string {
	if c, ok := r.Context().Value(callKey{}).(*call); ok {
		return c.queue
	}
	return ""
}

// call is one request to a route.
type call struct {
	*front
	route  *route
	queue  string
	jobID  string
	query  query
	header http.Header
	// connection ends when the client leaves. The context of a handler can also end for a revoked token.
	connection context.Context
}

type callKey struct{}

func (f *front) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	queue, route := routeOf(r.URL)
	jobID, ofJob := strings.CutPrefix(r.URL.Path, jobsPath)
	if ofJob {
		queue, _, _ = strings.Cut(jobID, "/")
		route = jobRoutes[r.Method]
	}
	switch {
	case r.URL.Path == openAPIPath && (r.Method == http.MethodGet || r.Method == http.MethodHead):
		write(w, http.StatusOK, "application/yaml", openAPI)
	case ofJob && route == nil:
		w.Header().Set("Allow", "GET, DELETE")
		f.refuseRoute(w, http.StatusMethodNotAllowed, "method: use GET to look the job up, or DELETE to cancel it")
	case route == nil:
		f.refuseRoute(w, http.StatusNotFound, "path: use POST "+queuesPath+"QUEUE/ and one of "+routeNames()+
			", or GET "+jobsPath+"ID; GET "+openAPIPath+" describes them")
	case !ofJob && r.Method != http.MethodPost:
		w.Header().Set("Allow", http.MethodPost)
		f.refuseRoute(w, http.StatusMethodNotAllowed, "method: use POST, as `curl -X POST` does")
	default:
		c := &call{front: f, route: route, queue: queue, jobID: jobID, header: r.Header, connection: r.Context()}
		r = r.WithContext(context.WithValue(r.Context(), callKey{}, c))
		r.URL = &url.URL{Path: route.procedure, RawQuery: r.URL.RawQuery}
		f.guarded.ServeHTTP(w, r)
	}
}

// routeOf splits a path itself, because a ServeMux would answer an empty name with a redirect.
func routeOf(u *url.URL) (queue string, _ *route) {
	rest, ok := strings.CutPrefix(u.EscapedPath(), queuesPath)
	escaped, name, _ := strings.Cut(rest, "/")
	queue, err := url.PathUnescape(escaped)
	if !ok || err != nil {
		return "", nil
	}
	return queue, routes[name]
}

func (f *front) refuseRoute(w http.ResponseWriter, status int, text string) {
	f.OnRefusal(code.InvalidArgument)
	failed := failureOf(code.New(code.InvalidArgument, "%s", text))
	failed.status = status
	failed.write(w)
}

// admit passes a guarded request through the gate.
func (f *front) admit(w http.ResponseWriter, r *http.Request) {
	c := r.Context().Value(callKey{}).(*call)
	f.Gate.Serve(w, r, admission.Caller{Tenant: cmp.Or(f.Tenant(r.Context()), "default"), Queue: c.queue}, c.route.body, c)
}

func (c *call) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	c.query = parseQuery(r.URL.RawQuery, c.route.parameters)
	c.query.checkText("queue", c.queue)
	if encoding := r.Header.Get("Content-Encoding"); encoding != "" && encoding != "identity" {
		c.query.refuse("header Content-Encoding: the body is taken byte for byte: leave the header out")
	}
	if failed := c.route.serve(r.Context(), c, w); failed != nil {
		failed.write(w)
	}
}

// invoke makes the call of tierq.v1, unless the query was refused. The request's body is read into msg first.
func invoke[Req, Res any](ctx context.Context, c *call,
	handler func(context.Context, *connect.Request[Req]) (*connect.Response[Res], error), msg *Req) (*Res, *failure) {
	if e := c.query.refusal; e != nil {
		c.OnRefusal(e.Code)
		return nil, failureOf(e)
	}
	req := connect.NewRequest(msg)
	req.Header().Set("Content-Type", jsonType) // A receive then leaves room for base64.
	resp, err := c.Intercept(func(ctx context.Context, _ connect.AnyRequest) (connect.AnyResponse, error) {
		return handler(ctx, req)
	})(ctx, req)
	if err != nil {
		return nil, failureOf(apierror.Of(err))
	}
	return resp.Any().(*Res), nil
}
