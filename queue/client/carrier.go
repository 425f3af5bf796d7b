package client

import (
	"encoding/binary"
	"io"
	"net/http"
	"sync"

	"google.golang.org/protobuf/proto"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

const (
	// writeBytes bounds the requests that are copied together for one write.
	writeBytes = 128 << 10
	// keptFrameBytes bounds the buffers that are used again.
	keptFrameBytes = 2 << 20
)

// frame holds encoded requests, each in the envelope of the Connect protocol.
type frame struct{ data []byte }

var frames = sync.Pool{New: func() any { return new(frame) }}

func newFrame(req *tierqv1.PublishRequest) (*frame, error) {
	f := frames.Get().(*frame)
	data, err := proto.MarshalOptions{}.MarshalAppend(append(f.data[:0], make([]byte, envelopeBytes)...), req)
	if err != nil {
		return nil, err
	}
	binary.BigEndian.PutUint32(data[1:], uint32(len(data)-envelopeBytes))
	f.data = data
	return f, nil
}

func (f *frame) free() {
	if cap(f.data) <= keptFrameBytes {
		frames.Put(f)
	}
}

// absorb appends and frees next, if both fit one write.
func (f *frame) absorb(next *frame) bool {
	if len(f.data)+len(next.data) > writeBytes {
		return false
	}
	f.data = append(f.data, next.data...)
	next.free()
	return true
}

// carrier is the HTTP client of one pipe. It sends the pipe's frames in place of Connect's body, so that no publisher
// waits for the network, and small requests share a write.
type carrier struct{ p *pipe }

// Do implements connect.HTTPClient.
func (c carrier) Do(r *http.Request) (*http.Response, error) {
	_ = r.Body.Close() // Connect writes nothing into it.
	r = r.WithContext(r.Context())
	r.Body = &frameBody{p: c.p}
	return c.p.host.http.Do(r)
}

// frameBody is a pipe's requests as the body of a call.
type frameBody struct {
	p     *pipe
	frame *frame
	rest  []byte // of frame
}

// Read implements io.Reader. It returns io.EOF when the pipe has ended.
func (b *frameBody) Read(into []byte) (int, error) {
	if len(b.rest) == 0 {
		if b.frame = b.p.next(); b.frame == nil {
			return 0, io.EOF
		}
		b.rest = b.frame.data
	}
	n := copy(into, b.rest)
	if b.rest = b.rest[n:]; len(b.rest) == 0 {
		b.frame.free()
	}
	return n, nil
}

// SendTo implements lean.Sender.
func (b *frameBody) SendTo(w io.Writer) error {
	b.p.connect(w)
	defer b.p.connect(nil)
	for f := b.p.next(); f != nil; f = b.p.next() {
		if _, err := w.Write(f.data); err != nil {
			return err
		}
		f.free()
	}
	return nil
}

// Close ends a Read that waits: the transport may wait for that before it reports why the call has ended.
func (b *frameBody) Close() error {
	b.p.stopWriting()
	return nil
}
