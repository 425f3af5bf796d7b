package api

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"connectrpc.com/connect"
	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	"github.com/tierq/tierq/internal/fleettest"
	"github.com/tierq/tierq/node/internal/protosize"
	"github.com/tierq/tierq/queue"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/api/tierq/v1/tierqv1connect"
	"github.com/tierq/tierq/queue/code"
)

// curled is the answer to a call as curl makes it.
type curled struct {
	status  int
	header  http.Header
	Message string
	Details []struct{ Debug struct{ Name, Text string } }
}

func curl(t *testing.T, s *httptest.Server, method, procedure, contentType, body string) (out curled) {
	t.Helper()
	r, err := http.NewRequest(method, s.URL+"/tierq.v1."+procedure, strings.NewReader(body))
	require.NoError(t, err)
	if contentType != "" {
		r.Header.Set("Content-Type", contentType)
	}
	resp, err := s.Client().Do(r)
	require.NoError(t, err)
	defer resp.Body.Close()
	raw, err := io.ReadAll(resp.Body)
	require.NoError(t, err)
	require.NoError(t, json.Unmarshal(raw, &out), "%s", raw)
	out.status, out.header = resp.StatusCode, resp.Header
	return out
}

func curlJSON(t *testing.T, s *httptest.Server, procedure, body string) curled {
	t.Helper()
	return curl(t, s, http.MethodPost, procedure, "application/json", body)
}

func publishJSON(t *testing.T, s *httptest.Server, messages string) curled {
	t.Helper()
	return curlJSON(t, s, "QueueService/Publish", `{"queue":"q","messages":[`+messages+`]}`)
}

func (c curled) requireRefusal(t *testing.T, want code.Code, text string) {
	t.Helper()
	require.Len(t, c.Details, 1, "%d %s", c.status, c.Message)
	require.Equal(t, text, c.Details[0].Debug.Text)
	require.Equal(t, want.String(), c.Details[0].Debug.Name)
}

// keepingBodies is a server whose backend sends the first body of each publish to the channel.
func keepingBodies(t *testing.T) (*httptest.Server, chan string) {
	bodies := make(chan string, 100)
	return serve(t, Options{Backend: &slowBackend{publish: func(p Publish) (PublishReply, error) {
		bodies <- string(p.Publish.Messages[0].Body)
		return PublishReply{}, nil
	}}}), bodies
}

// The server has no backend: none of these requests may reach one.
func TestNearMissIsRefusedWithTheRightName(t *testing.T) {
	fleettest.Run(t, testNearMissIsRefusedWithTheRightName)
}

func testNearMissIsRefusedWithTheRightName(t *testing.T) {
	s := serve(t, Options{})
	const publish, group, create = "QueueService/Publish", "GroupService/CreateGroup", "QueueService/CreateQueue"
	for _, tc := range [][3]string{
		{publish, `"messages":[{},{"delayMS":3600000}]`, `messages[1]: unknown field "delayMS": write delayMs`},
		{publish, `"messages":[{"delay":"5s"}]`, `messages[0]: unknown field "delay": write delayMs`},
		{publish, `"messages":[{"delay_seconds":5}]`, `messages[0]: unknown field "delay_seconds": write delayMs`},
		{publish, `"messages":[{"bdy":"aGk="}]`, `messages[0]: unknown field "bdy": write body`},
		{publish, `"messages":[{"kye":"aGk="}]`, `messages[0]: unknown field "kye": write key`},
		{publish, `"messages":[{"body":"aGk=","bdy":1},{"bdy":1}]`, `messages[1]: unknown field "bdy": write body`},
		{publish, `"messages":[{"headers":[{"Name":"a"}]}]`,
			`messages[0].headers[0]: unknown field "Name": write name`},
		{publish, `"message":{"body":"aGk="}`, `unknown field "message": write messages`},
		{publish, `"low":"1","atomi\n":true`, `unknown field "atomi\n": write atomic`},
		{group, `"config":{"maxAttempt":1}`, `config: unknown field "maxAttempt": write maxAttempts`},
		{group, `"config":{"deadLetterQ":"x"}`, `config: unknown field "deadLetterQ": write deadLetterQueue`},
		{group, `"config":{"maxRetries":10,"lease":"60s","dlq":"d"}`, `config: unknown field "lease": write leaseMs`},
		{group, `"config":{"jitter":0.1}`, `config: unknown field "jitter": write jitterPermille`},
		{create, `"options":{"ttl":1000}`, `options: unknown field "ttl": write ttlMs`},
		{create, `"options":{"ordering":"key"}`, `options.ordering: unknown value "key": write ORDERING_KEY`},
		{create, `"options":{"mode":"LOG"}`, `options.mode: unknown value "LOG": write QUEUE_MODE_LOG`},
		{"GroupService/Receive", `"maxMessage":10`, `unknown field "maxMessage": write maxMessages`},
		{"GroupService/Receive", `"max":10`, `unknown field "max": write maxMessages or maxBytes`},
		{"GroupService/Ack", `"receipt":"r"`, `unknown field "receipt": write receipts`},
	} {
		curlJSON(t, s, tc[0], `{"queue":"q",`+tc[1]+`}`).requireRefusal(t, code.InvalidArgument, tc[2])
	}
}

// A host that lacks a later field must not take that field for a near miss.
func TestNoFieldIsANearMissOfAnother(t *testing.T) {
	for _, f := range requestFields() {
		siblings := f.ContainingMessage().Fields()
		for i := range siblings.Len() {
			other := siblings.Get(i)
			if other.Number() < f.Number() && f.FullName() != "tierq.v1.RemoveHostRequest.lost" { // all hosts know it
				require.False(t, protosize.Resembles(f.JSONName(), other.JSONName()), "%s, %s", f.FullName(), other.Name())
			}
		}
	}
}

func TestOtherUnknownFieldsAreNamedInAHeader(t *testing.T) {
	fleettest.Run(t, testOtherUnknownFieldsAreNamedInAHeader)
}

func testOtherUnknownFieldsAreNamedInAHeader(t *testing.T) {
	s, bodies := keepingBodies(t)
	for messages, want := range map[string]string{
		`{"body":"aGk="}`: "",
		`{"body":"aGk=","urgency":1},{"urgency":2,"id":{"bdy":1}}`: "messages[0].urgency, messages[1].id",
		`{"body":"aGk=","delay":"1s","delayMs":1000}`:              "messages[0].delay",
		`{"body":"aGk=","ttl":null}`:                               "messages[0].ttl",
		`{"body":"aGk=","a\r\nb, <ä>":1}`:                          "messages[0].a%0D%0Ab%2C+%3C%C3%A4%3E",
		`{"body":"aGk=","` + strings.Repeat("x", 9999) + `":1}`:    "messages[0]." + strings.Repeat("x", 64),
	} {
		got := publishJSON(t, s, messages)
		require.Equal(t, http.StatusOK, got.status, got.Message)
		require.Equal(t, "hi", <-bodies)
		require.Equal(t, want, got.header.Get("Tierq-Ignored-Fields"))
	}
	var many strings.Builder
	for i := range 100_000 {
		fmt.Fprintf(&many, `"unheard%d":0,`, i)
	}
	got := publishJSON(t, s, `{`+many.String()+`"body":"aGk="}`)
	require.Equal(t, http.StatusOK, got.status)
	require.Regexp(t, `^(messages\[0\]\.unheard\d+, )+\.\.\.$`, got.header.Get("Tierq-Ignored-Fields"))
	require.LessOrEqual(t, len(got.header.Get("Tierq-Ignored-Fields")), 1024)

	got = curlJSON(t, s, "QueueService/CreateQueue", `{"options":{"ordering":"fifo","mode":"work"},"dlq":"d"}`)
	require.Equal(t, "options.ordering=fifo, options.mode=work, dlq", got.header.Get("Tierq-Ignored-Fields"))
}

// rawJSON is a codec that sends the queue field of a publish as the whole message.
type rawJSON struct{}

func (rawJSON) Name() string { return "json" }

func (rawJSON) Marshal(m any) ([]byte, error) { return []byte(m.(*tierqv1.PublishRequest).Queue), nil }

func (rawJSON) Unmarshal(data []byte, m any) error {
	return protojson.Unmarshal(data, m.(proto.Message))
}

func TestStreamGoesOnAfterANearMiss(t *testing.T) {
	fleettest.Run(t, testStreamGoesOnAfterANearMiss)
}

func testStreamGoesOnAfterANearMiss(t *testing.T) {
	s, bodies := keepingBodies(t)
	client := tierqv1connect.NewStreamServiceClient(h2Client(t), s.URL, connect.WithCodec(rawJSON{}))
	stream := client.PublishStream(t.Context())
	defer stream.CloseRequest()
	for _, step := range [][2]string{
		{`{"queue":"q","messages":[{"bodyText":"one"}],"first":1}`, ""},
		{`{"queue":"q","messages":[{"delay":1}]}`, "INVALID_ARGUMENT"},
		{`{"queue":"q","messages":[{"notBefore":1}]}`, "INVALID_ARGUMENT"},
		{`{"queue":"q","messages":[{"bodyText":"two"}],"later":1}`, ""},
	} {
		require.NoError(t, stream.Send(&tierqv1.PublishRequest{Queue: step[0]}))
		answer, err := stream.Receive()
		require.NoError(t, err)
		require.Equal(t, step[1], answer.GetRefused().GetName())
	}
	require.Equal(t, "first", stream.ResponseHeader().Get("Tierq-Ignored-Fields"))
	require.Equal(t, []string{"one", "two"}, []string{<-bodies, <-bodies})
}

func TestBadBase64IsRefusedWithItsCause(t *testing.T) {
	fleettest.Run(t, testBadBase64IsRefusedWithItsCause)
}

func testBadBase64IsRefusedWithItsCause(t *testing.T) {
	s, bodies := keepingBodies(t)
	const encode, orText = "encode it with `base64 -w0`", ", or send text as bodyText"
	wrapped := base64.StdEncoding.EncodeToString(make([]byte, 100))
	for body, want := range map[string]string{
		"hello":                            "no base64 has a length of 5): " + encode + orText,
		"hello world":                      "it has a space at byte 6): " + encode + orText,
		`{\"a\":1}`:                        "byte 1 is not of its alphabet): " + encode + orText,
		"aGk==":                            "its padding is wrong): " + encode + orText,
		"a+b_":                             "it mixes the standard alphabet and that for URLs): " + encode + orText,
		wrapped[:76] + `\n` + wrapped[76:]: "it has a line end): " + encode,
		wrapped[:76] + "\n" + wrapped[:76]: "it has a line end): " + encode,
	} {
		got := publishJSON(t, s, `{},{"body":"`+body+`"}`)
		got.requireRefusal(t, code.Malformed, "messages[1].body: not base64 ("+want)
	}
	publishJSON(t, s, `{"headers":[{"name":"a","value":"b"}]}`).requireRefusal(t, code.Malformed,
		"messages[0].headers[0].value: not base64 (no base64 has a length of 1): JSON has bytes in base64: "+encode)

	// The first release took all of these.
	for body, want := range map[string]string{
		"aGk": "hi", "-_8=": "\xfb\xff", `+\/8`: "\xfb\xff", `aGVs\nbG8h`: "hello!",
		"order123": "\xa2\xb7\x5e\xaf\x5d\xb7",
	} {
		require.Equal(t, http.StatusOK, publishJSON(t, s, `{"body":"`+body+`"}`).status, body)
		require.Equal(t, want, <-bodies)
	}
}

func TestBodyText(t *testing.T) { fleettest.Run(t, testBodyText) }

func testBodyText(t *testing.T) {
	leader, bodies := keepingBodies(t)
	forwarded := make(chan []byte, 1)
	client := &http.Client{Transport: spyOnBodies{h2Client(t).Transport, forwarded}}
	s := serve(t, Options{
		Forward: func(uint64) (*http.Client, string) { return client, leader.URL },
		Backend: &slowBackend{publish: func(Publish) (PublishReply, error) {
			return PublishReply{}, &ElsewhereError{Host: 2, Cause: code.New(code.StaleLeader, "")}
		}},
	})
	text := strings.Repeat("order123 ä", 100)
	require.Equal(t, http.StatusOK, publishJSON(t, s, `{"bodyText":"`+text+`"}`).status)
	require.Equal(t, text, <-bodies)
	var sent tierqv1.PublishRequest
	require.NoError(t, proto.Unmarshal(<-forwarded, &sent))
	require.True(t, proto.Equal(&tierqv1.OutMessage{Body: []byte(text)}, sent.Messages[0]), "an old leader needs body")

	publishJSON(t, s, `{"body":"aGk=","bodyText":"hi"}`).requireRefusal(t, code.InvalidArgument,
		"messages[0]: body and body_text exclude each other: send one")
	huge := publishJSON(t, s, `{"bodyText":"`+strings.Repeat("x", queue.MaxBodyBytesHard+1)+`"}`)
	require.Contains(t, huge.Message, "TOO_LARGE")
}

type spyOnBodies struct {
	next   http.RoundTripper
	bodies chan []byte
}

func (s spyOnBodies) RoundTrip(r *http.Request) (*http.Response, error) {
	data, err := io.ReadAll(r.Body)
	if err != nil {
		return nil, err
	}
	s.bodies <- data
	r = r.Clone(r.Context())
	r.Body = io.NopCloser(strings.NewReader(string(data)))
	return s.next.RoundTrip(r)
}

func TestWrongContentTypeGetsASentence(t *testing.T) {
	fleettest.Run(t, testWrongContentTypeGetsASentence)
}

func testWrongContentTypeGetsASentence(t *testing.T) {
	s := serve(t, Options{})
	for contentType, want := range map[string]string{
		"": "missing", "application/x-www-form-urlencoded": "`curl -d`", "text/MARK": "does not take that type",
	} {
		got := curl(t, s, http.MethodPost, "QueueService/Publish", contentType, `{"queue":"q"}`)
		require.Equal(t, http.StatusUnsupportedMediaType, got.status)
		require.Contains(t, got.Message, want)
		require.Contains(t, got.Message, "send `Content-Type: application/json`")
		require.NotContains(t, got.Message, "MARK")
	}
	got := curl(t, s, http.MethodGet, "QueueService/ListQueues", "", "")
	require.Equal(t, http.StatusMethodNotAllowed, got.status)
	require.Contains(t, got.Message, "use POST")
}

func TestBrokenJSONGetsAPosition(t *testing.T) { fleettest.Run(t, testBrokenJSONGetsAPosition) }

func testBrokenJSONGetsAPosition(t *testing.T) {
	s, _ := keepingBodies(t)
	for body, want := range map[string]string{
		`{"queue":"MARK",}`:                 "line 1, column 17: a comma stands before the closing bracket",
		`{'queue':'MARK'}`:                  "line 1, column 2: a name in double quotes is expected",
		"{\"messages\":[\n{\"MARK\":1}]":    "line 2, column 12: the text ends too early",
		`{"queue":MARK}`:                    "line 1, column 10: a value is expected",
		`{"queue":"q","messages":[{}]}MARK`: "line 1, column 30: more text follows the value",
	} {
		got := curlJSON(t, s, "QueueService/Publish", body)
		require.Equal(t, code.Malformed.String(), got.Details[0].Debug.Name)
		require.Contains(t, got.Message, "it is not JSON at "+want)
		require.NotContains(t, got.Message, "MARK")
	}
}
