package plainhttp

import (
	"bytes"
	"encoding/json"
	"net/http"
	"strconv"
	"strings"

	"github.com/tierq/tierq/node/internal/apierror"
	"github.com/tierq/tierq/queue/code"
)

const jsonType = "application/json"

// The effects of a failed request. Only a settle of several receipts can have effectSome.
const (
	effectNone  = "none"
	effectMaybe = "maybe"
	effectSome  = "some"
)

// problem is a refusal of a request or of one receipt.
type problem struct {
	Code   uint16 `json:"code"`
	Name   string `json:"name"`
	Text   string `json:"text"`
	Effect string `json:"effect"`
	Class  string `json:"class"`
}

// failure is an answer whose status is not 2xx.
type failure struct {
	problem
	RetryAfterMs uint32   `json:"retry_after_ms,omitempty"`
	Results      []result `json:"results,omitempty"`
	status       int
}

// parameterNames rewords the texts of tierq.v1, which name its fields.
var parameterNames = strings.NewReplacer(
	"messages[0].delay_ms:", "delay, in ms:", "messages[0].ttl_ms:", "ttl, in ms:",
	"messages[0].due_unix_ms:", "due:", "messages[0].", "",
	"delay_ms:", "delay, in ms:", "lease_ms:", "lease, in ms:", "wait_ms:", "wait, in ms:", "max_messages:", "max:",
	"the same producer id and seq", "the same dedup_id",
)

func failureOf(e *code.Error) *failure {
	text := parameterNames.Replace(apierror.Sentence(e))
	f := &failure{
		problem: problem{
			Code: uint16(e.Code), Name: e.Code.String(), Text: text, Effect: effectNone,
			Class: e.Code.Info().Class.Label(),
		},
		RetryAfterMs: e.RetryAfterMs, status: statusOf(e),
	}
	if e.Effect == code.EffectMaybe {
		f.Effect = effectMaybe
	}
	return f
}

func refusalOf(number uint32, text string, maybe bool) *code.Error {
	e := &code.Error{Code: code.Code(number), Text: text, Effect: code.EffectNone}
	if maybe {
		e.Effect = code.EffectMaybe
	}
	return e
}

// Refuse answers a request of the front with a refusal.
func Refuse(w http.ResponseWriter, e *code.Error) { failureOf(e).write(w) }

func (f *failure) write(w http.ResponseWriter) {
	if f.RetryAfterMs > 0 {
		w.Header().Set("Retry-After", strconv.FormatUint((uint64(f.RetryAfterMs)+999)/1000, 10))
	}
	if f.status == http.StatusUnauthorized {
		w.Header().Set("WWW-Authenticate", "Bearer")
	}
	writeJSON(w, f.status, f)
}

// writeJSON reports whether the connection took the whole answer.
func writeJSON(w http.ResponseWriter, status int, answer any) (taken bool) {
	var text bytes.Buffer
	encoder := json.NewEncoder(&text)
	encoder.SetEscapeHTML(false) // No browser takes the answer for a page: see nosniff.
	if err := encoder.Encode(answer); err != nil {
		panic("BUG: an answer is not JSON: " + err.Error())
	}
	return write(w, status, jsonType, text.Bytes())
}

func write(w http.ResponseWriter, status int, contentType string, body []byte) (taken bool) {
	w.Header().Set("Content-Type", contentType)
	w.Header().Set("Content-Length", strconv.Itoa(len(body)))
	w.Header().Set("X-Content-Type-Options", "nosniff")
	w.WriteHeader(status)
	_, err := w.Write(body)
	return err == nil
}

// statusOf returns the status of tierq.v1, except where that status would mislead a caller or a proxy.
func statusOf(e *code.Error) int {
	switch {
	case e.Effect == code.EffectMaybe:
	case code.Is(e, code.StaleOwner, code.StaleGeneration, code.UnknownDelivery, code.Skipped):
		return http.StatusConflict
	case code.Is(e, code.ClockSkew, code.StaleLeader, code.LeaseExpired):
		return http.StatusServiceUnavailable
	}
	return e.Status().HTTP()
}
