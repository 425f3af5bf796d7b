package api

import (
	"bytes"
	"context"
	"encoding/binary"
	"io"
	"net/http"
	"net/http/httptest"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"github.com/tierq/tierq/internal/faketime"
	"github.com/tierq/tierq/queue"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/api/tierq/v1/tierqv1connect"
	"github.com/tierq/tierq/queue/code"
)

// leaders is a host that begins every publish at once, except those whose body is "wait": they wait for a leader.
type leaders struct {
	unknownQueues
	elected chan struct{}
	commit  chan struct{} // nil: publishes are answered at once

	mu     sync.Mutex
	stored []string
}

func (l *leaders) store(r *Publish) PublishReply {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.stored = append(l.stored, r.Queue+":"+string(r.Publish.Messages[0].Body))
	return PublishReply{Result: queue.PublishResult{Code: code.OK, Messages: []queue.MessageResult{{Code: code.OK}}}}
}

func (l *leaders) all() []string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return append([]string(nil), l.stored...)
}

func (l *leaders) begin(_ context.Context, r *Publish, _ time.Time, done func(PublishReply, error)) bool {
	if string(r.Publish.Messages[0].Body) == "wait" {
		return false
	}
	reply := l.store(r)
	if l.commit == nil {
		done(reply, nil)
	} else {
		go func() { <-l.commit; done(reply, nil) }()
	}
	return true
}

func (l *leaders) Publish(ctx context.Context, r Publish) (PublishReply, error) {
	select {
	case <-l.elected:
		return l.store(&r), nil
	case <-ctx.Done():
		return PublishReply{}, code.New(code.NoLeader, "")
	}
}

// wire is a ResponseWriter whose client reads each write.
type wire struct {
	*httptest.ResponseRecorder
	to io.Writer
}

func (w wire) Write(p []byte) (int, error) { return w.to.Write(p) }

// numbered is the client's side of a publish stream with numbered answers.
type numbered struct {
	*testing.T
	conn *io.PipeWriter
	in   io.Reader
}

func numberedStream(t *testing.T, l *leaders) *numbered {
	mux := http.NewServeMux()
	NewServer(Options{Backend: l, Begin: l.begin}).Mount(mux)
	body, requests := io.Pipe()
	answers, out := io.Pipe()
	r := httptest.NewRequest(http.MethodPost, tierqv1connect.StreamServicePublishStreamProcedure, body)
	r.ProtoMajor, r.ProtoMinor = 2, 0
	r.Header.Set("Content-Type", "application/connect+proto")
	r.Header.Set(tierqv1.AnswersHeader, tierqv1.AnswersNumbered)
	var handler sync.WaitGroup
	handler.Go(func() { mux.ServeHTTP(wire{httptest.NewRecorder(), out}, r) })
	t.Cleanup(func() { _, _ = requests.Close(), answers.Close(); handler.Wait() })
	return &numbered{t, requests, answers}
}

func publishFrame(name, body string) []byte {
	messages := []*tierqv1.OutMessage{{Body: []byte(body)}}
	data, _ := proto.Marshal(&tierqv1.PublishRequest{Queue: name, Messages: messages})
	return append(binary.BigEndian.AppendUint32([]byte{0}, uint32(len(data))), data...)
}

func (u *numbered) send(name, body string) {
	_, err := u.conn.Write(publishFrame(name, body))
	require.NoError(u, err)
}

// next returns an answer, or the JSON that ends the stream.
func (u *numbered) next() (answer *tierqv1.PublishStreamResponse, end string) {
	var head [5]byte
	_, err := io.ReadFull(u.in, head[:])
	require.NoError(u, err)
	data := make([]byte, binary.BigEndian.Uint32(head[1:]))
	_, err = io.ReadFull(u.in, data)
	require.NoError(u, err)
	if head[0] != 0 {
		return nil, string(data)
	}
	answer = new(tierqv1.PublishStreamResponse)
	require.NoError(u, proto.Unmarshal(data, answer))
	return answer, ""
}

func (u *numbered) published(number uint64) {
	u.Helper()
	answer, end := u.next()
	require.NotNil(u, answer.GetPublished(), "%v%s", answer, end)
	require.Equal(u, number, answer.Request)
}

func (u *numbered) ends(why string) {
	u.Helper()
	_, end := u.next()
	require.Contains(u, end, why)
}

func TestPartitionWithoutLeaderHoldsUpOnlyItself(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		l := &leaders{elected: make(chan struct{})}
		u := numberedStream(t, l)
		u.send("a", "wait")
		u.send("a", "behind")
		u.send("b", "beside")
		u.published(3)
		synctest.Wait()
		require.Equal(t, []string{"b:beside"}, l.all())
		close(l.elected)
		u.published(1)
		u.published(2)
		u.send("a", "after")
		u.published(4)
		require.Equal(t, []string{"b:beside", "a:wait", "a:behind", "a:after"}, l.all())
	})
}

func TestRequestOnADetourKeepsItsDeadline(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		u, began := numberedStream(t, &leaders{}), time.Now()
		for range 3 {
			u.send("a", "wait")
		}
		for range 3 {
			answer, _ := u.next()
			require.Equal(t, tierqv1.Effect_EFFECT_NONE, answer.GetRefused().GetEffect())
		}
		require.Equal(t, defaultDeadline, time.Since(began))
	})
}

func TestNumberedPipelineIsBounded(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		l := &leaders{commit: make(chan struct{})}
		u := numberedStream(t, l)
		go u.conn.Write(bytes.Repeat(publishFrame("q", "m"), numberedPipeline+5))
		synctest.Wait()
		require.Len(t, l.all(), numberedPipeline)
		close(l.commit)
		seen := map[uint64]bool{}
		for range numberedPipeline + 5 {
			answer, _ := u.next()
			seen[answer.GetRequest()] = true
		}
		require.Len(t, seen, numberedPipeline+5)
	})
}

// The end of a stream says "no effect", so every request that was begun must have its answer before.
func TestFailedStreamAnswersWhatWasBegun(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		l := &leaders{commit: make(chan struct{})}
		u := numberedStream(t, l)
		u.send("q", "m")
		synctest.Wait()
		_, err := u.conn.Write([]byte{0, 0, 0, 0, 2, 255, 255})
		require.NoError(t, err)
		synctest.Wait()
		close(l.commit)
		u.published(1)
		u.ends("MALFORMED")
	})
}

func TestRefusedRequestKeepsItsNumber(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		u := numberedStream(t, &leaders{})
		go func() {
			const size = 25 << 20
			_, _ = u.conn.Write(append(binary.BigEndian.AppendUint32([]byte{0}, size), make([]byte, size)...))
			_, _ = u.conn.Write(publishFrame("q", "m"))
		}()
		answer, _ := u.next()
		require.EqualValues(t, 1, answer.GetRequest())
		require.EqualValues(t, code.TooLarge, answer.GetRefused().GetCode())
		u.published(2)
	})
}

// Whatever a client sends, each answer has a number of its own, none is left out, and the stream ends in order.
func FuzzNumberedStream(f *testing.F) {
	one := publishFrame("q", "m")
	f.Add(bytes.Join([][]byte{one, publishFrame("q", "wait"), one, publishFrame("other", "")}, nil))
	f.Add(one[:len(one)-1])
	f.Add(append([]byte{0, 0, 0, 0, 0, 1}, one[1:]...))
	f.Add([]byte{0, 255, 255, 255, 255, 1, 2})
	f.Add([]byte{0, 0, 0, 0, 2, 255, 255})
	f.Fuzz(func(t *testing.T, data []byte) {
		faketime.Test(t, func(t *testing.T) {
			l := &leaders{}
			u := numberedStream(t, l)
			go func() { _, _ = u.conn.Write(data); _ = u.conn.Close() }()
			seen, published := map[uint64]bool{}, 0
			for answer, _ := u.next(); answer != nil; answer, _ = u.next() {
				require.False(t, seen[answer.Request])
				if seen[answer.Request] = true; answer.GetPublished() != nil {
					published++
				}
			}
			for number := range uint64(len(seen)) {
				require.True(t, seen[number+1])
			}
			require.Len(t, l.all(), published)
		})
	})
}
