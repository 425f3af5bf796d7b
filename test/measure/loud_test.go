//go:build linux

package measure

import (
	"bytes"
	"compress/gzip"
	"context"
	"encoding/binary"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"connectrpc.com/connect"
	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/api/tierq/v1/tierqv1connect"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/queue/code"
	"github.com/tierq/tierq/test/internal/rig"
)

var loudFlag = flag.String("loud", "", "set by TestNeighbours for the process of its loud tenant")

// loudAct is one way in which a tenant asks too much of a host.
type loudAct struct {
	name string
	rate uint32 // the tenant's publish rate meanwhile
	do   func(*loudTenant)
}

var loudActs = []loudAct{
	{name: "inflating", do: (*loudTenant).inflate},
	{name: "large publishes", do: (*loudTenant).publishLarge},
	{name: "oversized publishes", do: (*loudTenant).publishOversized},
	{name: "stalled uploads", do: (*loudTenant).stall},
	{name: "leases", do: (*loudTenant).hoardLeases},
	{name: "streams", do: (*loudTenant).openStreams},
	{name: "groups", do: (*loudTenant).createGroups},
	{name: "batches", rate: 100, do: (*loudTenant).publishBatches},
	{name: "long refusals", do: (*loudTenant).provokeRefusals},
}

// loudRounds is how often an act that is one burst is repeated, a second apart.
const loudRounds = 5

// loudOrder tells the loud process what to do. The host is the leader of the quiet tenant's queue.
type loudOrder struct {
	Act, Addr         string
	Host              uint64
	Token, ReportFile string
}

type loudReport struct {
	Answers        map[string]int // by code
	SlowestRefusal time.Duration
}

func (r loudReport) answers() string {
	return strings.TrimSuffix(strings.TrimPrefix(fmt.Sprint(r.Answers), "map["), "]")
}

// TestLoudNeighbour is the loud tenant's process of TestNeighbours.
func TestLoudNeighbour(t *testing.T) {
	if *loudFlag == "" {
		t.Skip("a part of `make measure NAME=neighbours`")
	}
	l := &loudTenant{T: t, report: loudReport{Answers: map[string]int{}}}
	require.NoError(t, json.Unmarshal([]byte(*loudFlag), &l.loudOrder))
	var err error
	l.c, err = client.New(client.Options{Addrs: []string{l.Addr}, Token: l.Token})
	require.NoError(t, err)
	for range 20 {
		transport := &http.Transport{Protocols: new(http.Protocols), MaxConnsPerHost: 1}
		transport.Protocols.SetUnencryptedHTTP2(true)
		l.conns = append(l.conns,
			&http.Client{Transport: rig.WithHeader{Next: transport, Name: "Authorization", Value: "Bearer " + l.Token}})
	}
	loudActs[slices.IndexFunc(loudActs, func(a loudAct) bool { return a.name == l.Act })].do(l)
	l.mu.Lock()
	defer l.mu.Unlock()
	text, err := json.Marshal(l.report)
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(l.ReportFile, text, 0o600))
}

// loudTenant makes each call once, and heeds no advice to wait.
type loudTenant struct {
	*testing.T
	loudOrder
	c     *client.Client // for setting up
	conns []*http.Client

	mu     sync.Mutex
	report loudReport
}

func (l *loudTenant) conn(i int) (*http.Client, string) {
	return l.conns[i%len(l.conns)], "http://" + l.Addr
}

// timed notes a call's answer, and how long a refusal took.
func (l *loudTenant) timed(call func() error) (ok bool) {
	began := time.Now()
	err := call()
	took, answer := time.Since(began), rig.CodeOf(err).String()
	if err == nil {
		answer = "OK"
	} else if rig.CodeOf(err) == 0 {
		answer = "no code (" + connect.CodeOf(err).String() + ")"
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.report.Answers[answer]++
	if err != nil {
		l.report.SlowestRefusal = max(l.report.SlowestRefusal, took)
	}
	return err == nil
}

func atOnce(n int, do func(i int)) {
	var wg sync.WaitGroup
	for i := range n {
		wg.Go(func() { do(i) })
	}
	wg.Wait()
}

func (l *loudTenant) bursts(n int, call func(i int) error) {
	for range loudRounds {
		next := time.After(time.Second)
		atOnce(n, func(i int) { l.timed(func() error { return call(i) }) })
		<-next
	}
}

// prepared sends a body that was encoded once in place of each call's own, which spares the machine the encoding.
type prepared struct {
	next     *http.Client
	body     io.Reader
	length   int
	encoding string
}

func (p prepared) Do(r *http.Request) (*http.Response, error) {
	r = r.Clone(r.Context())
	r.Body, r.GetBody, r.ContentLength = io.NopCloser(p.body), nil, int64(p.length)
	if p.encoding != "" {
		r.Header.Set("Content-Encoding", p.encoding)
	}
	return p.next.Do(r)
}

func (l *loudTenant) sending(i int, body []byte, encoding string) (connect.HTTPClient, string) {
	c, base := l.conn(i)
	return prepared{c, bytes.NewReader(body), len(body), encoding}, base
}

func (l *loudTenant) publish(c connect.HTTPClient, base string) error {
	queues := tierqv1connect.NewQueueServiceClient(c, base)
	res, err := queues.Publish(l.Context(), connect.NewRequest(&tierqv1.PublishRequest{}))
	if err != nil {
		return err
	}
	return refusalOf(res.Msg.Results[0].Code)
}

func refusalOf(c uint32) error {
	if c == 0 {
		return nil
	}
	return code.New(code.Code(c), "")
}

func (l *loudTenant) encode(m proto.Message) []byte {
	b, err := proto.Marshal(m)
	require.NoError(l, err)
	return b
}

func (l *loudTenant) batch(queue string, messages, size int) []byte {
	m := &tierqv1.OutMessage{Body: make([]byte, size)}
	_, _ = rand.NewChaCha8([32]byte{}).Read(m.Body)
	return l.encode(&tierqv1.PublishRequest{Queue: queue, Messages: slices.Repeat([]*tierqv1.OutMessage{m}, messages)})
}

// scratch creates the queue "scratch" with groups "g0" and on, and returns what deletes the queue.
func (l *loudTenant) scratch(partitions uint32, groups int) (remove func()) {
	_, err := l.c.CreateQueue(l.Context(), &tierqv1.CreateQueueRequest{Name: "scratch", Partitions: partitions})
	require.NoError(l, err)
	for i := range groups {
		_, err := l.c.CreateGroup(l.Context(), &tierqv1.CreateGroupRequest{
			Queue: "scratch", Name: fmt.Sprint("g", i), HomeHost: l.Host,
		})
		require.NoError(l, err)
	}
	return func() { require.NoError(l, l.c.DeleteQueue(l.Context(), "scratch")) }
}

// inflate sends four requests at once that inflate to 12 million empty messages each.
func (l *loudTenant) inflate() {
	var packed bytes.Buffer
	w := gzip.NewWriter(&packed)
	_, _ = w.Write(bytes.Repeat([]byte{0x12, 0}, 12_000_000))
	require.NoError(l, w.Close())
	l.bursts(4, func(i int) error { return l.publish(l.sending(i, packed.Bytes(), "gzip")) })
}

// publishLarge sends 50 messages of 16 MB at once to a queue that allows them.
func (l *loudTenant) publishLarge() {
	body := l.batch("orders", 1, 16_000_000)
	l.bursts(50, func(i int) error { return l.publish(l.sending(i, body, "")) })
}

// publishOversized sends 200 of them at once to a queue that allows 1 MiB.
func (l *loudTenant) publishOversized() {
	defer l.scratch(1, 0)()
	body := l.batch("scratch", 1, 16_000_000)
	l.bursts(200, func(i int) error { return l.publish(l.sending(i, body, "")) })
}

// stall sends 20 bodies of 20 MB without their last byte. An upload that the host has taken in is over no limit until
// its deadline, so the act leaves such uploads open when it ends.
func (l *loudTenant) stall() {
	body := l.batch("orders", 2, 10_000_000)
	for i := range 20 {
		c, base := l.conn(i)
		never, _ := io.Pipe()
		stalled := prepared{c, io.MultiReader(bytes.NewReader(body[:len(body)-1]), never), len(body), ""}
		go l.timed(func() error { return l.publish(stalled, base) })
	}
	<-time.After(loudRounds * time.Second)
}

// hoardLeases has 125 groups receive 20,000 messages each, with a lease of an hour.
func (l *loudTenant) hoardLeases() {
	defer l.scratch(1, 125)()
	for range 20 {
		require.NoError(l, l.publish(l.sending(0, l.batch("scratch", 1000, 1), "")))
	}
	groups := tierqv1connect.NewGroupServiceClient(l.conn(0))
	for i := range 125 * 20 {
		l.timed(func() error {
			got, err := groups.Receive(l.Context(), connect.NewRequest(&tierqv1.ReceiveRequest{
				Queue: "scratch", Group: fmt.Sprint("g", i/20), MaxMessages: 1000,
				WaitMs: proto.Uint32(0), LeaseMs: proto.Uint64(3_600_000),
			}))
			if err == nil {
				l.report.Answers["leased"] += len(got.Msg.Messages)
			}
			return err
		})
	}
}

func consumeStart(group int) *tierqv1.ConsumeRequest {
	start := &tierqv1.ConsumeStart{Queue: "scratch", Group: fmt.Sprint("g", group)}
	return &tierqv1.ConsumeRequest{Request: &tierqv1.ConsumeRequest_Start{Start: start}}
}

// openStreams opens 40,000 idle Consume streams of 5 groups over 20 connections.
func (l *loudTenant) openStreams() {
	defer l.scratch(1, 5)()
	ctx, cancel := context.WithCancel(l.Context())
	defer cancel()
	var streams []tierqv1connect.StreamServiceClient
	for i := range l.conns {
		streams = append(streams, tierqv1connect.NewStreamServiceClient(l.conn(i)))
	}
	for i := range 40_000 {
		stream := streams[i%len(streams)].Consume(ctx)
		if !l.timed(func() error { _ = stream.Send(consumeStart(i % 5)); _, err := stream.Receive(); return err }) {
			_, _ = stream.CloseRequest(), stream.CloseResponse()
		}
	}
}

// createGroups creates 1,024 groups in a queue of 64 partitions.
func (l *loudTenant) createGroups() {
	defer l.scratch(64, 0)()
	groups := tierqv1connect.NewGroupServiceClient(l.conn(0))
	for i := range 1024 {
		l.timed(func() error {
			request := &tierqv1.CreateGroupRequest{Queue: "scratch", Name: fmt.Sprint("g", i)}
			_, err := groups.CreateGroup(l.Context(), connect.NewRequest(request))
			return err
		})
	}
}

// publishBatches sends batches of 10,000, one after the other, against a rate of 100.
func (l *loudTenant) publishBatches() {
	body := l.batch("orders", 10_000, 1)
	for began := time.Now(); time.Since(began) < loudRounds*time.Second; {
		l.timed(func() error { return l.publish(l.sending(0, body, "")) })
	}
}

// provokeRefusals sends requests whose refusal would be huge if it repeated them.
func (l *loudTenant) provokeRefusals() {
	defer l.scratch(1, 1)()
	name := l.encode(&tierqv1.LocateQueueRequest{Name: strings.Repeat("\x1b", 20_000_000)})
	settles := [][]byte{
		l.settleStream(&tierqv1.ConsumeSettle{Kind: "ack", Receipts: make([]string, 1_000_000)}),
		l.settleStream(&tierqv1.ConsumeSettle{Kind: strings.Repeat("k", 1_000_000), Receipts: make([]string, 1000)}),
	}
	l.bursts(len(settles)+1, func(i int) error {
		if i == len(settles) {
			queues := tierqv1connect.NewQueueServiceClient(l.sending(i, name, ""))
			_, err := queues.LocateQueue(l.Context(), connect.NewRequest(&tierqv1.LocateQueueRequest{}))
			return err
		}
		stream := tierqv1connect.NewStreamServiceClient(l.sending(i, settles[i], "")).Consume(l.Context())
		defer func() { _ = stream.CloseResponse() }()
		_ = stream.CloseRequest()
		for {
			answer, err := stream.Receive()
			if err != nil {
				return err
			}
			if results := answer.GetSettled().GetResults(); len(results) > 0 {
				return refusalOf(results[0].Code)
			}
		}
	})
}

// settleStream is the body of a Consume stream with one settle.
func (l *loudTenant) settleStream(s *tierqv1.ConsumeSettle) (body []byte) {
	for _, m := range []*tierqv1.ConsumeRequest{consumeStart(0), {Request: &tierqv1.ConsumeRequest_Settle{Settle: s}}} {
		b := l.encode(m)
		body = append(binary.BigEndian.AppendUint32(append(body, 0), uint32(len(b))), b...)
	}
	return body
}
