package api

import (
	"bytes"
	"compress/gzip"
	"context"
	"encoding/binary"
	"io"
	"net/http"
	"runtime"
	"slices"
	"strings"
	"testing"
	"unicode"

	"connectrpc.com/connect"
	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"github.com/tierq/tierq/internal/fleettest"
	"github.com/tierq/tierq/internal/network"
	"github.com/tierq/tierq/queue"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/api/tierq/v1/tierqv1connect"
	"github.com/tierq/tierq/queue/code"
)

// dialect is a protocol with an encoding.
type dialect struct {
	name            string
	json, enveloped bool
	connect.ClientOption
}

var dialects = []dialect{
	{"connect", false, false, connect.WithClientOptions()},
	{"connect-json", true, false, connect.WithProtoJSON()},
	{"grpc", false, true, connect.WithGRPC()},
	{"grpc-web", false, true, connect.WithGRPCWeb()},
	{"grpc-json", true, true, connect.WithClientOptions(connect.WithGRPC(), connect.WithProtoJSON())},
}

func h2Client(t testing.TB) *http.Client {
	tr := &http.Transport{DialContext: network.DialHTTP, Protocols: new(http.Protocols)}
	tr.Protocols.SetUnencryptedHTTP2(true)
	t.Cleanup(tr.CloseIdleConnections)
	return &http.Client{Transport: tr}
}

// tampering changes each request before it is sent.
type tampering struct {
	next   connect.HTTPClient
	change func(*http.Request)
}

func (c tampering) Do(r *http.Request) (*http.Response, error) {
	r = r.Clone(r.Context())
	c.change(r)
	return c.next.Do(r)
}

// withBody sends body in place of a call's own. A length of -1 leaves Content-Length out.
func withBody(c connect.HTTPClient, body io.Reader, length int) connect.HTTPClient {
	return tampering{c, func(r *http.Request) {
		closer, ok := body.(io.ReadCloser)
		if !ok {
			closer = io.NopCloser(body)
		}
		r.Body, r.GetBody, r.ContentLength = closer, nil, int64(length)
	}}
}

func prefixOf(flags byte, size int) []byte {
	return binary.BigEndian.AppendUint32([]byte{flags}, uint32(size))
}

// sending returns a client that sends an encoded message in place of a call's own.
func (d dialect) sending(c connect.HTTPClient, flags byte, message []byte) connect.HTTPClient {
	if d.enveloped {
		return withBody(c, io.MultiReader(bytes.NewReader(prefixOf(flags, len(message))), bytes.NewReader(message)), -1)
	}
	return withBody(c, bytes.NewReader(message), len(message))
}

func gzipped(data []byte) []byte {
	var out bytes.Buffer
	w, _ := gzip.NewWriterLevel(&out, gzip.BestSpeed)
	_, _ = w.Write(data)
	_ = w.Close()
	return out.Bytes()
}

func publishOf(queueName string, size int) *tierqv1.PublishRequest {
	return &tierqv1.PublishRequest{Queue: queueName, Messages: []*tierqv1.OutMessage{{Body: make([]byte, size)}}}
}

func publishVia(c connect.HTTPClient, url string, m *tierqv1.PublishRequest, o ...connect.ClientOption) error {
	_, err := tierqv1connect.NewQueueServiceClient(c, url, o...).Publish(context.Background(), connect.NewRequest(m))
	return err
}

func storingAll() Backend {
	return &slowBackend{publish: func(Publish) (PublishReply, error) { return PublishReply{}, nil }}
}

// requireRefusal requires one short printable line with a code and no effect, and returns the line.
func requireRefusal(t *testing.T, want code.Code, err error) string {
	t.Helper()
	d := wireDetail(t, err)
	for _, text := range []string{d.Text, err.Error()} {
		require.Less(t, len(text), 1100)
		require.False(t, strings.ContainsFunc(text, func(r rune) bool { return !unicode.IsPrint(r) }), "%q", text)
	}
	require.Equal(t, want.String(), d.Name, d.Text)
	require.Equal(t, tierqv1.Effect_EFFECT_NONE, d.Effect)
	return d.Text
}

func allocatedBy(f func()) int {
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	f()
	runtime.ReadMemStats(&after)
	return int(after.TotalAlloc - before.TotalAlloc)
}

func TestMillionsOfEmptyMessagesAreNeitherBuiltNorInflated(t *testing.T) {
	fleettest.Run(t, testMillionsOfEmptyMessagesAreNeitherBuiltNorInflated)
}

func testMillionsOfEmptyMessagesAreNeitherBuiltNorInflated(t *testing.T) {
	s, c := serve(t, Options{}), h2Client(t)
	bombs := map[bool][]byte{
		false: gzipped(bytes.Repeat([]byte{0x12, 0}, 6_000_000)),
		true:  gzipped([]byte(`{"messages":[` + strings.Repeat("{},", 4_000_000) + "{}]}")),
	}
	for _, d := range dialects {
		require.Less(t, allocatedBy(func() {
			err := publishVia(d.sending(c, 1, bombs[d.json]), s.URL, publishOf("q", 1), d, connect.WithSendGzip())
			requireRefusal(t, code.BatchTooLarge, err)
		}), 8<<20, d.name)
	}
}

func TestRequestAboveTheLimitIsTooLarge(t *testing.T) {
	fleettest.Run(t, testRequestAboveTheLimitIsTooLarge)
}

func testRequestAboveTheLimitIsTooLarge(t *testing.T) {
	s, c := serve(t, Options{Backend: storingAll()}), h2Client(t)
	huge, one := make([]byte, 24<<20+1), publishOf("q", 1)
	packed := gzipped(huge)
	for _, d := range dialects {
		requireRefusal(t, code.TooLarge, publishVia(d.sending(c, 0, huge), s.URL, one, d))
		requireRefusal(t, code.TooLarge, publishVia(d.sending(c, 1, packed), s.URL, one, d, connect.WithSendGzip()))
	}
	requireRefusal(t, code.TooLarge, publishVia(withBody(c, bytes.NewReader(huge), -1), s.URL, one))
	understated := dialects[0].sending(c, 1, slices.Concat(packed, gzipped([]byte{0})))
	requireRefusal(t, code.TooLarge, publishVia(understated, s.URL, one, connect.WithSendGzip()))

	stream := tierqv1connect.NewStreamServiceClient(c, s.URL).PublishStream(t.Context())
	defer stream.CloseRequest()
	for _, step := range []struct {
		request *tierqv1.PublishRequest
		want    string
	}{
		{publishOf("q", len(huge)), "TOO_LARGE"},
		{&tierqv1.PublishRequest{Messages: slices.Repeat(one.Messages, 10_001)}, "BATCH_TOO_LARGE"},
		{one, ""},
	} {
		require.NoError(t, stream.Send(step.request))
		answer, err := stream.Receive()
		require.NoError(t, err, "the stream goes on")
		require.Equal(t, step.want, answer.GetRefused().GetName())
	}
}

func TestMessagesArriveWholeInEveryDialect(t *testing.T) {
	fleettest.Run(t, testMessagesArriveWholeInEveryDialect)
}

func testMessagesArriveWholeInEveryDialect(t *testing.T) {
	got := make(chan []byte, 1)
	s := serve(t, Options{Backend: &slowBackend{publish: func(p Publish) (PublishReply, error) {
		got <- p.Publish.Messages[0].Body
		return PublishReply{}, nil
	}}})
	check := func(c connect.HTTPClient, size int, o ...connect.ClientOption) {
		m := publishOf("q", 0)
		m.Messages[0].Body = bytes.Repeat([]byte("abcdefg"), size/7+1)[:size]
		require.NoError(t, publishVia(c, s.URL, m, o...))
		require.True(t, bytes.Equal(m.Messages[0].Body, <-got))
	}
	for _, c := range []*http.Client{s.Client(), h2Client(t)} {
		unsized := tampering{c, func(r *http.Request) { r.ContentLength = -1 }}
		for _, d := range dialects {
			for _, size := range []int{0, 4087, 300_000} { // The second fills the first buffer exactly.
				check(c, size, d)
				check(unsized, size, d)
				check(c, size, d, connect.WithSendGzip())
				check(unsized, size, d, connect.WithSendGzip(), connect.WithCompressMinBytes(100))
			}
		}
		check(unsized, queue.MaxBodyBytesHard)
	}
	check(s.Client(), queue.MaxBodyBytesHard, connect.WithProtoJSON())
}

func TestRefusedSettleHasAShortAnswer(t *testing.T) {
	fleettest.Run(t, testRefusedSettleHasAShortAnswer)
}

func testRefusedSettleHasAShortAnswer(t *testing.T) {
	s := serve(t, Options{Backend: newShelf(0)})
	for _, d := range dialects[:3] {
		stream := tierqv1connect.NewStreamServiceClient(h2Client(t), s.URL, d).Consume(t.Context())
		defer stream.CloseRequest()
		start := &tierqv1.ConsumeRequest_Start{Start: &tierqv1.ConsumeStart{Queue: "q"}}
		require.NoError(t, stream.Send(&tierqv1.ConsumeRequest{Request: start}))
		_, err := stream.Receive()
		require.NoError(t, err)
		for i, tc := range []struct {
			kind, want        string
			receipts, results int
		}{
			{"ack", "BATCH_TOO_LARGE", 100_000, 1},
			{strings.Repeat("k", 100_000), "INVALID_ARGUMENT", 1000, 1000},
			{strings.Repeat("\x1b", 200), "INVALID_ARGUMENT", 1000, 1000},
		} {
			m := &tierqv1.ConsumeSettle{Id: 1<<63 + uint64(i), Kind: tc.kind, Receipts: make([]string, tc.receipts)}
			require.NoError(t, stream.Send(&tierqv1.ConsumeRequest{Request: &tierqv1.ConsumeRequest_Settle{Settle: m}}))
			answer, err := stream.Receive()
			require.NoError(t, err)
			require.Less(t, proto.Size(answer), 200+30*tc.results)
			require.Equal(t, m.Id, answer.GetSettled().GetId())
			require.Len(t, answer.GetSettled().GetResults(), tc.results)
			require.Equal(t, tc.want, answer.GetSettled().GetResults()[0].GetName())
		}
	}
}

func TestUndecodableRequestIsNotRepeated(t *testing.T) {
	fleettest.Run(t, testUndecodableRequestIsNotRepeated)
}

func testUndecodableRequestIsNotRepeated(t *testing.T) {
	s, c, one := serve(t, Options{}), h2Client(t), publishOf("q", 1)
	mark := strings.Repeat("MARK", 1000)
	for _, d := range dialects {
		for _, body := range []string{
			mark + "\x07", `{"low":"` + mark + `"}`, `{"messages":"` + mark + `"}`, `{"` + mark, "\x0a\x05MARK\xff",
			`{"x":` + strings.Repeat("[", 100_000),
		} {
			err := publishVia(d.sending(c, 0, []byte(body)), s.URL, one, d)
			require.NotContains(t, requireRefusal(t, code.Malformed, err), "MARK")
		}
		damaged := gzipped([]byte(mark))
		damaged[len(damaged)-5]++
		for _, body := range [][]byte{damaged, {1}} {
			requireRefusal(t, code.Malformed, publishVia(d.sending(c, 1, body), s.URL, one, d, connect.WithSendGzip()))
		}
		names := []string{"Content-Encoding", "Connect-Timeout-Ms", "Connect-Protocol-Version"}
		if d.enveloped {
			names = []string{"Grpc-Encoding", "Grpc-Timeout"}
		}
		for i, name := range names {
			err := publishVia(tampering{c, func(r *http.Request) { r.Header.Set(name, mark) }}, s.URL, one, d)
			require.NotContains(t, requireRefusal(t, code.InvalidArgument, err), "MARK")
			require.Equal(t, i == 0, connect.CodeOf(err) == connect.CodeUnimplemented)
		}
	}
	for _, body := range [][]byte{{}, {0, 0}, prefixOf(0, 9), prefixOf(1, 0), prefixOf(0x80, 0), make([]byte, 10)} {
		err := publishVia(withBody(c, bytes.NewReader(body), -1), s.URL, one, connect.WithGRPC())
		requireRefusal(t, code.Malformed, err)
	}
}

func TestRefusalIsOneShortPrintableLine(t *testing.T) {
	fleettest.Run(t, testRefusalIsOneShortPrintableLine)
}

func testRefusalIsOneShortPrintableLine(t *testing.T) {
	text := "field: " + strings.Repeat("ä\n\x1b\u009b\u202e", 10_000) + ": the fix"
	s := serve(t, Options{Backend: &slowBackend{publish: func(Publish) (PublishReply, error) {
		return PublishReply{}, code.New(code.UnknownQueue, "%s", text)
	}}})
	err := publishVia(s.Client(), s.URL, publishOf("q", 1))
	require.Regexp(t, "^field: ä.*: the fix$", requireRefusal(t, code.UnknownQueue, err))
}
