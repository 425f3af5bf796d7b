package client

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"regexp"
	"strconv"
	"strings"

	"connectrpc.com/connect"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/code"
)

// statusText matches connect's error for a response that is not of its protocol. The status is nowhere else.
var statusText = regexp.MustCompile(`^(?:HTTP status )?([1-5]\d\d)(?: |$)`)

// httpStatus returns the status with which a proxy or a foreign server has answered in place of a host, or 0.
func httpStatus(err error) int {
	ce, ok := errors.AsType[*connect.Error](err)
	if !ok || tierqv1.DetailOf(ce) != nil {
		return 0
	}
	found := statusText.FindStringSubmatch(ce.Message())
	if found == nil {
		return 0
	}
	status, _ := strconv.Atoi(found[1]) // The pattern has only digits.
	return status
}

// foreignErrors keeps connect from taking a gateway's JSON error for a host's, which would lose the status.
type foreignErrors struct{ connect.HTTPClient }

// maxErrorBytes bounds what is read to tell the two apart. A longer error is left to connect.
const maxErrorBytes = 64 << 10

// Do implements connect.HTTPClient.
func (f foreignErrors) Do(r *http.Request) (*http.Response, error) {
	res, err := f.HTTPClient.Do(r)
	if err != nil || res.StatusCode == http.StatusOK {
		return res, err
	}
	head, err := io.ReadAll(io.LimitReader(res.Body, maxErrorBytes))
	res.Body = struct {
		io.Reader
		io.Closer
	}{io.MultiReader(bytes.NewReader(head), res.Body), res.Body}
	var ofHost struct{ Code connect.Code }
	if err == nil && len(head) < maxErrorBytes && (json.Unmarshal(head, &ofHost) != nil || ofHost.Code == 0) {
		res.Header.Del("Content-Type")
	}
	return res, nil
}

// fromHTTPStatus is asError for such a status. unknown is the effect if the proxy may have passed the request on.
// answered is false for a status that may pass, so that the link pauses and the call goes to another address.
func fromHTTPStatus(ce *connect.Error, status int, addr string, unknown code.Effect) (e *code.Error, answered bool) {
	e = &code.Error{Effect: code.EffectNone, Cause: ce}
	var advice string
	switch status {
	case http.StatusRequestEntityTooLarge:
		e.Code, advice = code.TooLarge, "raise the proxy's limit on request bodies, such as nginx's client_max_body_size"
	case http.StatusUnauthorized, http.StatusProxyAuthRequired:
		e.Code, advice = code.AuthFailed, "a proxy wants its own credentials: check the proxy's authentication"
	case http.StatusForbidden:
		e.Code, advice = code.NotPermitted, "a proxy refuses this caller: check the proxy's access rules"
	case http.StatusNotFound, http.StatusMethodNotAllowed, http.StatusUnsupportedMediaType, http.StatusNotImplemented:
		e.Code = code.Malformed
		advice = "it does not speak tierq.v1 or lacks this call: check the address, its version and the proxy's routes"
	case http.StatusTooManyRequests:
		e.Code, advice = code.RateLimited, "a proxy limits the requests: slow down, or raise its limit"
	case http.StatusBadGateway, http.StatusServiceUnavailable:
		e.Effect, advice = unknown, "a proxy gets no answer from a host: check its backends and that the hosts run"
	case http.StatusGatewayTimeout, http.StatusRequestTimeout:
		e.Effect, advice = unknown, "a proxy has stopped waiting: check the hosts, and raise its timeouts above 20 s"
	default:
		e.Effect, advice = unknown, "check the address and the proxy's log"
	}
	if e.Code == 0 {
		e.Code = unreachableCode(e.Effect)
	} else if answered = e.Code != code.RateLimited; answered {
		e.Cause = connect.NewWireError(ce.Code(), ce.Unwrap())
	}
	name := strings.TrimSpace(fmt.Sprint(status, " ", http.StatusText(status)))
	if e.Effect == code.EffectMaybe {
		name += ", so the outcome is unknown"
	}
	e.Text = addr + " answered HTTP " + name + ": " + advice
	return e, answered
}
