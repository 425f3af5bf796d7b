package work

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"mime"
	"net"
	"net/http"
	"net/http/httptrace"
	"net/url"
	"regexp"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/tierq/tierq/internal/network"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/queue/client/jobs"
)

const (
	connectTimeout = 3 * time.Second
	// idleTimeout is below that of common servers, so a server closes no connection just as a job leaves.
	idleTimeout = time.Second
	// maxHeadBytes bounds the headers of a response, and the part of its body that is kept.
	maxHeadBytes = 64 << 10
)

// EndpointOptions are the flags of the same names. ReadyURL and HeaderFile may be empty.
type EndpointOptions struct{ URL, ReadyURL, ContentType, HeaderFile string }

// Endpoint is a Target that posts each job to a URL. A URL may hold a secret, so errors name only its host and port.
type Endpoint struct {
	url, ready  *url.URL
	contentType string
	headers     *headerFile
	transport   *http.Transport // Unlike a Client, it follows no redirect and quotes no URL.
}

// NewEndpoint checks the options, and reads the header file. An error names the flag.
func NewEndpoint(o EndpointOptions) (e *Endpoint, err error) {
	e = &Endpoint{contentType: o.ContentType, transport: &http.Transport{
		DialContext: dial, TLSHandshakeTimeout: connectTimeout, MaxResponseHeaderBytes: maxHeadBytes,
		IdleConnTimeout: idleTimeout, MaxIdleConnsPerHost: MaxConcurrency, DisableCompression: true,
	}}
	if e.url, err = parseURL("--url", o.URL); err != nil {
		return nil, err
	}
	if o.ReadyURL != "" {
		if e.ready, err = parseURL("--ready-url", o.ReadyURL); err != nil {
			return nil, err
		}
	}
	kind, _, err := mime.ParseMediaType(o.ContentType)
	if err != nil || !strings.Contains(kind, "/") || !headerLine.MatchString("Content-Type:"+o.ContentType) {
		return nil, fmt.Errorf("--content-type %.80q: must be a media type, such as text/plain", o.ContentType)
	}
	if e.headers, err = openHeaderFile(o.HeaderFile); err != nil {
		return nil, fmt.Errorf("--header-file: %w", err)
	}
	return e, nil
}

var defaultPorts = map[string]string{"http": "80", "https": "443"}

func portOf(u *url.URL) string { return cmp.Or(u.Port(), defaultPorts[u.Scheme]) }

func parseURL(flag, text string) (*url.URL, error) {
	u, err := url.Parse(text)
	if err != nil || defaultPorts[u.Scheme] == "" || u.Hostname() == "" || strings.Contains(text, " ") {
		return nil, fmt.Errorf("%s: must be an http or https URL, such as http://127.0.0.1:3000/jobs", flag)
	}
	if port, err := strconv.ParseUint(portOf(u), 10, 16); err != nil || port == 0 {
		return nil, fmt.Errorf("%s: the port must be 1 to 65535", flag)
	}
	return u, nil
}

func dial(ctx context.Context, _, address string) (net.Conn, error) {
	return network.DialWith(ctx, &net.Dialer{Timeout: connectTimeout}, address)
}

// request adds the header file only for the scheme, host and port of the jobs' URL.
func (e *Endpoint) request(ctx context.Context, method string, u *url.URL, body []byte) *http.Request {
	req, _ := http.NewRequestWithContext(ctx, method, "", bytes.NewReader(body)) // Only a URL could be wrong.
	req.URL = u
	req.Header.Set("User-Agent", "tierq-work")
	if u.User != nil {
		password, _ := u.User.Password()
		req.SetBasicAuth(u.User.Username(), password)
	}
	if u.Scheme == e.url.Scheme && u.Host == e.url.Host {
		for name, values := range e.headers.current() {
			req.Header[name] = values
		}
		req.Host = req.Header.Get("Host")
	}
	return req
}

var traceparent = regexp.MustCompile(`^[0-9a-f]{2}-[0-9a-f]{32}-[0-9a-f]{16}-[0-9a-f]{2}$`)

func (e *Endpoint) run(ctx context.Context, d *client.Delivery) error {
	var connected atomic.Bool
	req := e.request(httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{
		GetConn: func(string) { connected.Store(false) }, // The transport tries again if it could send nothing.
		GotConn: func(httptrace.GotConnInfo) { connected.Store(true) },
	}), http.MethodPost, e.url, d.Body)
	req.Header.Set("Content-Type", e.contentType)
	for name, value := range factsOf(d) {
		req.Header.Set(name, value)
	}
	if parent := d.Header("traceparent"); traceparent.MatchString(parent) {
		req.Header.Set("Traceparent", parent)
	}
	res, err := e.transport.RoundTrip(req)
	switch {
	case err != nil && !connected.Load():
		return &downError{error: err}
	case err != nil:
		return broken(req, err)
	}
	defer res.Body.Close()
	return outcomeOf(req, res, d)
}

func outcomeOf(req *http.Request, res *http.Response, d *client.Delivery) error {
	status, what := res.StatusCode, fmt.Sprint("status ", res.StatusCode)
	switch reject, after := res.Header.Values("Tierq-Reject"), res.Header.Get("Retry-After"); {
	case status < http.StatusOK: // The body of a 101 ignores the time limit.
		return &failure{what: what}
	case status/100 == 2:
		if _, err := io.Copy(io.Discard, res.Body); err != nil {
			return broken(req, err)
		}
		return nil
	case status/100 == 4 && len(reject) > 0:
		return &rejection{cmp.Or(oneLine(redact(req, reject[0])), what), refusal(req, res, what).detail}
	case status == http.StatusTooManyRequests && after != "":
		return jobs.RetryAfter(after, holdScope(d))
	case status == http.StatusServiceUnavailable:
		return &downError{errors.New(what + " for job " + d.ID()), downDelay(d)}
	}
	return refusal(req, res, what)
}

// refusal reads the start of a response that is no success.
func refusal(req *http.Request, res *http.Response, what string) *failure {
	body, _ := io.ReadAll(io.LimitReader(res.Body, maxHeadBytes)) // A part of the body is still a reason.
	text := redact(req, string(body))
	detail := text[:min(len(text), maxDetailBytes)]
	return &failure{what: what, output: oneLine(text), detail: detail, advice: adviceOn(res.StatusCode)}
}

// adviceOn returns what to check if a status may come from a wrong set-up, and otherwise "".
func adviceOn(status int) string {
	switch {
	case status/100 == 3:
		return "the runner follows no redirect: check the scheme, path and final slash of --url"
	case status == http.StatusUnauthorized || status == http.StatusForbidden:
		return "check the credentials in --header-file or --url"
	case status == http.StatusNotFound || status == http.StatusMethodNotAllowed:
		return "check that the path of --url takes a POST"
	}
	return ""
}

func broken(req *http.Request, err error) *failure {
	if cause := context.Cause(req.Context()); cause != nil {
		return &failure{what: cause.Error()}
	}
	text := redact(req, err.Error())
	return &failure{what: "no complete response", output: oneLine(text), detail: text, cut: true}
}
