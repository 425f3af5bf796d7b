package api

import (
	"context"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/node/internal/admission"
	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
)

// plainFront calls the plain routes of a server without a network.
type plainFront struct {
	*testing.T
	handler http.Handler
	refused []code.Code
}

func newPlainFront(t *testing.T, b Backend) *plainFront {
	f := &plainFront{T: t}
	o := Options{Backend: b, OnRefusal: func(c code.Code) { f.refused = append(f.refused, c) }}
	f.handler = NewServer(o).PlainHTTP(NamedTenant)
	return f
}

// plainRequest is what `curl -d` sends.
func plainRequest(path, body string) *http.Request {
	r := httptest.NewRequest(http.MethodPost, "/v1/queues/"+path, strings.NewReader(body))
	r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	return r
}

func (f *plainFront) do(r *http.Request) *httptest.ResponseRecorder {
	w := httptest.NewRecorder()
	f.handler.ServeHTTP(w, r)
	return w
}

func (f *plainFront) requireAnswer(path, body string, status int, answer string) http.Header {
	f.Helper()
	w := f.do(plainRequest(path, body))
	require.JSONEq(f, answer, w.Body.String())
	require.Equal(f, status, w.Code)
	require.Equal(f, "application/json", w.Header().Get("Content-Type"))
	return w.Header()
}

func storedAs(result queue.MessageResult) PublishReply {
	all := queue.PublishResult{Code: code.OK, Messages: []queue.MessageResult{result}}
	return PublishReply{DataCopies: 2, Result: all}
}

func TestPlainPublishTakesTheBodyAsItIs(t *testing.T) {
	var got Publish
	f := newPlainFront(t, &fakeBackend{publish: func(p Publish) (PublishReply, error) {
		got = p
		return storedAs(queue.MessageResult{Code: code.OK, Address: 1<<53 + 1}), nil
	}})
	const answer = `{"partition":0,"address":"9007199254740993","duplicate":false,"data_copies":2,
		"id":"q/0/9007199254740993"}`
	for _, body := range []string{"order123", "a=1&b=%20+\r\n", "\x00\xff", `{"body":"aGk="}`, ""} {
		f.requireAnswer("q/messages?key=&delay=&ttl=&dedup_id=", body, http.StatusOK, answer)
		require.Equal(t, body, string(got.Publish.Messages[0].Body))
		require.Empty(t, got.Delays)
	}
	f.requireAnswer("q/messages?key=a%2Fb%ff&delay=1h30m&ttl=7d&dedup_id=d", "x", http.StatusOK, answer)
	require.Equal(t, "q", got.Queue)
	require.Equal(t, queue.Message{Key: []byte("a/b\xff"), DedupID: []byte("d"), Body: []byte("x")},
		got.Publish.Messages[0])
	require.Equal(t, []time.Duration{90 * time.Minute}, got.Delays)
	require.Equal(t, []time.Duration{168 * time.Hour}, got.TTLs)
	for due, want := range map[string]queue.Stamp{
		"1970-01-01T00:00:05.0001Z": 5001, "1970-01-01T01:00:05+01:00": 5000, "1970-01-01T01:00:05%2B01:00": 5000,
		"1969-01-01T00:00:00Z": 1, "": 0,
	} {
		f.requireAnswer("q/messages?due="+due, "x", http.StatusOK, answer)
		require.Equal(t, want, got.Publish.Messages[0].VisibleAt, due)
	}

	long := strings.Repeat("{[", 50_000)
	for _, contentType := range []string{"", "application/json", "application/grpc"} {
		r := plainRequest("q/messages", long)
		r.Header.Set("Content-Type", contentType)
		r.ContentLength = -1
		require.Equal(t, http.StatusOK, f.do(r).Code)
		require.Equal(t, long, string(got.Publish.Messages[0].Body))
	}
}

func TestPlainPublishThatIsNotStoredIsNot2xx(t *testing.T) {
	var reply PublishReply
	var failure error
	f := newPlainFront(t, &fakeBackend{publish: func(Publish) (PublishReply, error) { return reply, failure }})
	reply = storedAs(queue.MessageResult{Code: code.QueueFull})
	f.requireAnswer("q/messages", "x", http.StatusTooManyRequests,
		`{"code":16392,"name":"QUEUE_FULL","class":"retry",
		"effect":"none","text":"`+code.QueueFull.Info().Text+`"}`)
	failure = code.Maybe(code.QuorumLost, nil, "")
	f.requireAnswer("q/messages", "x", http.StatusGatewayTimeout, `{"code":24577,"name":"QUORUM_LOST",
		"class":"retry",
		"effect":"maybe","text":"the outcome is unknown: repeat with the same dedup_id"}`)
	failure = &code.Error{Code: code.NoLeader, Effect: code.EffectNone, Text: "wait", RetryAfterMs: 1200}
	header := f.requireAnswer("q/messages", "x", http.StatusServiceUnavailable,
		`{"code":24588,"name":"NO_LEADER","class":"retry",
		"effect":"none","text":"wait","retry_after_ms":1200}`)
	require.Equal(t, "2", header.Get("Retry-After"))
	failure = errors.New("a secret")
	f.requireAnswer("q/messages", "x", http.StatusInternalServerError,
		`{"code":10,"name":"INTERNAL","class":"operator",
		"effect":"maybe","text":"an internal fault: see the host's log"}`)
}

// The server has no backend: none of these requests may reach one.
func TestPlainRefusesBadInputByName(t *testing.T) {
	f := newPlainFront(t, nil)
	cases := [][3]string{
		{"q/messages?dedupId=1", "", `unknown parameter \"dedupId\": this call takes key, delay, ttl, dedup_id`},
		{"q/messages?%1b" + strings.Repeat("x", 999), "", `unknown parameter \"\\x1bxxx`},
		{"q/messages?key=a&key=b", "", "key: given 2 times"},
		{"q/messages?key=100%", "", "percent-encode"},
		{"q/messages?key=a;delay=1h", "", "percent-encode"},
		{"q/messages?delay=5", "", "delay: write a duration with its unit"},
		{"q/messages?due=01/02/2030", "", `due: \"01/02/2030\" may begin with the day or the month`},
		{"q/messages?due=2030-01-02T15:04:05Z&delay=1s", "", "delay and due exclude each other"},
		{"q/messages?ttl=4000d", "", `"ttl, in ms: 345600000000 is more than ten years`},
		{"q/messages?key=" + strings.Repeat("k", 256), "", `"key: 256 bytes, at most 255`},
		{"q/messages", strings.Repeat("x", queue.MaxBodyBytesHard+1), `"body: 16776193 bytes`},
		{"q/messages", strings.Repeat("x", admission.MaxMessageBytes+1), "TOO_LARGE"},
		{"%ff/messages", "", "queue: not UTF-8"},
		{"q/receive?max=0", "", "max: write a whole number"},
		{"q/receive?max=1001", "", `"max: 1001, at most 1000`},
		{"q/receive?wait=21s", "", `"wait, in ms: 21000, at most 20000`},
		{"q/receive?wait=4294967297ms", "", "wait: far too long"},
		{"q/receive?lease=13h", "", `"lease, in ms: 46800000, at most`},
		{"q/receive?group=" + strings.Repeat("g", 256), "", "group: more than 255 bytes"},
		{"q/receive", "max=10", "put its parameters in the URL"},
		{"q/ack", "", "receipt: say which"},
		{"q/ack?receipt=a&receipt=b", "", "send several as the body"},
		{"q/ack?receipt=a", `{"receipts":["b"]}`, "use the parameter or the body"},
		{"q/ack", "receipt=a", "parameters go in the URL"},
		{"q/ack", `{"receipts":["a",]}`, "not JSON at line 1, column 18: a comma stands before the closing bracket"},
		{"q/ack", `{"receipts":["a"],"group":"g"}`, "parameters go in the URL"},
		{"q/ack", `{"receipts":["a"],"receipts":["b"]}`, "and nothing else"},
		{"q/ack", `{"receipt":["a"]}`, `unknown field \"receipt\"`},
		{"q/ack", `{"receipts":[` + strings.Repeat(`"a",`, maxSettle) + `"a"]}`, "BATCH_TOO_LARGE"},
		{"q/nack?receipt=a&across_homes=perhaps", "", "across_homes: write true or false"},
		{"q/reject?receipt=a&group=%ff", "", "group: not UTF-8"},
		{"q/receive?partition=-1", "", "partition: write a whole number from 0 to 4294967295"},
		{"q/messages?header.NAME[kind]=a", "x", "write header.kind=mail or header[kind]=mail"},
		{"q/messages?header.kind=a&header[kind]=b", "x", "give it once"},
		{"q/messages?header[kind=a", "x", "unknown parameter"},
	}
	for _, tc := range cases {
		w := f.do(plainRequest(tc[0], tc[1]))
		require.Contains(t, w.Body.String(), tc[2])
		require.Contains(t, w.Body.String(), `"effect":"none"`)
		require.Equal(t, http.StatusBadRequest, w.Code, tc[2])
		require.Less(t, w.Body.Len(), 300)
	}
	require.Len(t, f.refused, len(cases), "each refusal counts once")

	packed := plainRequest("q/messages", "x")
	packed.Header.Set("Content-Encoding", "gzip")
	require.Contains(t, f.do(packed).Body.String(), "header Content-Encoding")
	for _, path := range []string{"q", "q/publish", "q/ack/", "a/b/ack"} {
		w := f.do(plainRequest(path, ""))
		require.Equal(t, http.StatusNotFound, w.Code)
		require.Contains(t, w.Body.String(), "ack, extend, messages, nack, receive, reject")
	}
	w := f.do(httptest.NewRequest(http.MethodGet, "/v1/queues/q/receive", nil))
	require.Equal(t, http.StatusMethodNotAllowed, w.Code)
	require.Equal(t, http.MethodPost, w.Header().Get("Allow"))
	require.Contains(t, f.do(httptest.NewRequest(http.MethodGet, "/v1/openapi.yaml", nil)).Body.String(), "openapi: 3")
}

func TestPlainReceiveShowsTextAsText(t *testing.T) {
	var got Receive
	text := Delivery{Receipt: "r1", Attempt: 2, Lease: time.Minute, Reason: "busy"}
	text.Message.Address, text.Message.Stamp = 1<<53+1, 1_700_000_000_123
	text.Message.Body, text.Message.Key = []byte("<ä>\n"), []byte("k")
	text.Message.Headers = []queue.Header{
		{Name: "a", Value: []byte("b")}, {Name: "c", Value: []byte{0xff}}, {Name: "e"}}
	binary := Delivery{Receipt: "r2", Attempt: 1}
	binary.Message.Body, binary.Message.Key = []byte{0xff, 0}, []byte{0xfe}
	deliveries := []Delivery{text, binary, {Receipt: "r3"}}
	f := newPlainFront(t, &fakeBackend{receive: func(r Receive) ([]Delivery, queue.Epoch, error) {
		got = r
		return deliveries, 1, nil
	}})
	const zeros = `"partition":0,"address":"0","lease_ms":0,"published":"1970-01-01T00:00:00.000Z",
		"id":"q/0/0","idempotency_key":"q/0/0"`
	f.requireAnswer("q/receive?group=g&max=3&wait=0&lease=1m&consumer=c", "", http.StatusOK, `{"messages":[
		{"receipt":"r1","body":"<ä>\n","key":"k","partition":0,"address":"9007199254740993","attempt":2,
		 "headers":[{"name":"a","value":"b"},{"name":"c","value_base64":"/w=="},{"name":"e","value":""}],
		 "lease_ms":60000,"published":"2023-11-14T22:13:20.123Z","last_failure":"busy",
		 "id":"q/0/9007199254740993","idempotency_key":"q/0/9007199254740993@1700000000123"},
		{"receipt":"r2","body_base64":"/wA=","key_base64":"/g==","attempt":1,`+zeros+`},
		{"receipt":"r3","body":"","attempt":0,`+zeros+`}]}`)
	require.Equal(t, []any{"g", 3, time.Duration(0), time.Minute}, []any{got.Group, got.Max, got.Wait, *got.Lease})
	require.Equal(t, "c", got.Consumer)

	deliveries = nil
	f.requireAnswer("q/receive?wait=0", "{}", http.StatusOK, `{"messages":[]}`)
	require.Equal(t, []any{DefaultGroup, 1}, []any{got.Group, got.Max})
	f.requireAnswer("q/receive?wait=0&lease=0", "", http.StatusOK, `{"messages":[]}`)
	require.Nil(t, got.Lease, "0 is the group's lease")
}

// brokenPipe is a connection that fails at a write, or only at the flush.
type brokenPipe struct {
	*httptest.ResponseRecorder
	writes bool
}

func (brokenPipe) FlushError() error { return io.ErrClosedPipe }

func (w brokenPipe) Write(p []byte) (int, error) {
	if w.writes {
		return len(p), nil
	}
	return 0, io.ErrClosedPipe
}

func TestPlainReceiveGivesBackWhatItCannotSend(t *testing.T) {
	var settled []Settle
	meanwhile := func() {}
	f := newPlainFront(t, &fakeBackend{
		receive: func(Receive) ([]Delivery, queue.Epoch, error) {
			meanwhile()
			return []Delivery{{Receipt: "r"}}, 1, nil
		},
		settle: func(s Settle) ([]SettleResult, error) {
			settled = append(settled, s)
			return make([]SettleResult, 1), nil
		},
	})
	require.Equal(t, http.StatusOK, f.do(plainRequest("q/receive?group=g", "")).Code)
	require.Empty(t, settled)
	for _, writes := range []bool{false, true} {
		f.handler.ServeHTTP(brokenPipe{httptest.NewRecorder(), writes}, plainRequest("q/receive?group=g", ""))
	}
	ctx, leave := context.WithCancel(t.Context())
	defer leave()
	meanwhile = leave
	require.NotEqual(t, http.StatusOK, f.do(plainRequest("q/receive?group=g", "").WithContext(ctx)).Code)
	require.Len(t, settled, 3)
	for _, s := range settled {
		require.Equal(t, []any{SettleRelease, "q", "g", []string{"r"}}, []any{s.Kind, s.Queue, s.Group, s.Receipts})
	}
}

func TestPlainSettleIs2xxOnlyIfEveryReceiptIsDone(t *testing.T) {
	var got Settle
	outcomes := map[string]SettleResult{
		"twice": {Already: true}, "late": {Err: code.New(code.UnknownDelivery, "late")},
		"lost": {Err: code.Maybe(code.QuorumLost, nil, "lost")},
	}
	f := newPlainFront(t, &fakeBackend{settle: func(s Settle) (results []SettleResult, _ error) {
		got = s
		for _, receipt := range s.Receipts {
			results = append(results, outcomes[receipt])
		}
		return results, nil
	}})
	const (
		done = `{"results":[{"done":true}]}`
		late = `{"done":false,"error":{"code":35,"name":"UNKNOWN_DELIVERY","class":"nothing-to-do",
		"text":"late","effect":"none"}}`
		lost = `{"done":false,"error":{"code":24577,"name":"QUORUM_LOST","class":"retry",
		"text":"lost","effect":"maybe"}}`
	)
	f.requireAnswer("q/nack?group=g&receipt=r&delay=2s&reason=no+mailbox", "", http.StatusOK, done)
	require.Equal(t, []any{SettleNack, "g", 2 * time.Second, "no mailbox"},
		[]any{got.Kind, got.Group, *got.Delay, got.Reason})
	f.requireAnswer("q/reject?receipt=r&reason=bad", "", http.StatusOK, done)
	require.Equal(t, []any{SettleReject, "bad"}, []any{got.Kind, got.Reason})
	f.requireAnswer("q/extend?receipt=r&lease=1m", "", http.StatusOK, done)
	require.Equal(t, []any{SettleExtend, time.Minute}, []any{got.Kind, got.Lease})
	f.requireAnswer("q/ack", `{"receipts":["r","twice"]}`, http.StatusOK,
		`{"results":[{"done":true},{"done":true,"already":true}]}`)
	require.Equal(t, SettleAck, got.Kind)

	f.requireAnswer("q/ack?receipt=late", "", http.StatusConflict,
		`{"code":35,"name":"UNKNOWN_DELIVERY","class":"nothing-to-do",
		"text":"late","effect":"none","results":[`+late+`]}`)
	f.requireAnswer("q/ack", `{"receipts":["r","late"]}`, http.StatusConflict, `{"code":35,"name":"UNKNOWN_DELIVERY",
		"class":"nothing-to-do",
		"text":"1 of 2 receipts failed, see results: late","effect":"some","results":[{"done":true},`+late+`]}`)
	f.requireAnswer("q/ack", `{"receipts":["late","lost"]}`, http.StatusGatewayTimeout, `{"code":24577,
		"name":"QUORUM_LOST","class":"retry",
		"text":"2 of 2 receipts failed, see results: lost","effect":"maybe",
		"results":[`+late+`,`+lost+`]}`)
	most := `{"receipts":[` + strings.Repeat(`"r",`, maxSettle-1) + `"r"]}`
	require.Equal(t, http.StatusOK, f.do(plainRequest("q/ack", most)).Code)
}

func TestPlainPublishesShareTheBudget(t *testing.T) {
	withPipedHost(t, false, func(t *testing.T, h *pipedHost) {
		publish := func(tenant string) *http.Response {
			body := strings.NewReader(strings.Repeat("x", 4<<20))
			r, err := http.NewRequest(http.MethodPost, pipedURL+"/v1/queues/q/messages", body)
			require.NoError(t, err)
			resp, err := h.client(tenant, true).Do(r)
			require.NoError(t, err)
			require.NoError(t, resp.Body.Close())
			return resp
		}
		h.running.Go(func() { _ = publishVia(h.client("a", true), pipedURL, publishOf("held", 4<<20)) })
		require.Greater(t, h.metric("tierq_request_bytes"), 4<<20)
		refused := publish("a")
		require.Equal(t, http.StatusTooManyRequests, refused.StatusCode)
		require.Equal(t, "1", refused.Header.Get("Retry-After"))
		require.Equal(t, http.StatusOK, publish("b").StatusCode)
	})
}
