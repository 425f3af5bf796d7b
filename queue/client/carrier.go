package client

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"net"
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

// carrier is the HTTP client of one pipe. It sends the pipe's frames in place of Connect's body, on a connection of
// their own if the host agrees, and otherwise over HTTP/2.
type carrier struct{ p *pipe }

// Do implements connect.HTTPClient.
func (c carrier) Do(r *http.Request) (*http.Response, error) {
	_ = r.Body.Close() // Connect writes nothing into it.
	h := c.p.host
	if h.mayUpgrade() {
		conn, err := upgrade(h.c.upgrader, r)
		if err == nil {
			return c.over(r, conn), nil
		}
		// A failed dial says nothing about upgrades. HTTP/2 may still pass, if a proxy's TLS offers nothing else.
		if op, ok := errors.AsType[*net.OpError](err); !ok || op.Op != "dial" {
			h.upgradeFailed()
		} else if op.Timeout() {
			return nil, err
		}
	}
	r = r.WithContext(r.Context())
	r.Body = &frameBody{p: c.p}
	return h.c.opts.withToken(h.c.opts.HTTPClient).Do(r)
}

// upgrade asks the host of a call for a connection that carries the call's bodies.
func upgrade(by http.RoundTripper, call *http.Request) (io.ReadWriteCloser, error) {
	r := call.Clone(call.Context())
	r.Method, r.Body, r.ContentLength = http.MethodGet, nil, 0
	r.Header.Set("Connection", "Upgrade")
	r.Header.Set("Upgrade", tierqv1.PublishUpgrade)
	res, err := by.RoundTrip(r)
	if err != nil {
		return nil, err
	}
	if conn, ok := res.Body.(io.ReadWriteCloser); ok && res.Header.Get("Upgrade") == tierqv1.PublishUpgrade {
		return conn, nil
	}
	_ = res.Body.Close()
	return nil, errors.New("the upgrade was refused")
}

// over starts the pipe's writer on an upgraded connection, and returns the answers as those of a call over HTTP/2.
func (c carrier) over(r *http.Request, conn io.ReadWriteCloser) *http.Response {
	context.AfterFunc(r.Context(), func() { _ = conn.Close() })
	go func() {
		for f := c.p.next(); f != nil; f = c.p.next() {
			if _, err := conn.Write(f.data); err != nil {
				return // The reader learns why.
			}
			f.free()
		}
	}()
	return &http.Response{
		StatusCode: http.StatusOK, ProtoMajor: 2, Request: r, Body: io.NopCloser(bufio.NewReader(conn)),
		Header: http.Header{"Content-Type": r.Header["Content-Type"]},
	}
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

// Close ends a Read that waits: the transport may wait for that before it reports why the call has ended.
func (b *frameBody) Close() error {
	b.p.stopWriting()
	return nil
}

// newUpgrader returns the transport that asks for upgrades, which only HTTP/1.1 has.
func newUpgrader(o *Options) http.RoundTripper {
	dialer := newDialer(o)
	t := &http.Transport{DialContext: dialer.DialContext, DisableCompression: true, DisableKeepAlives: true}
	if store := o.TLS; store != nil {
		t.DialTLSContext = func(ctx context.Context, _, address string) (net.Conn, error) {
			return store.Dial(ctx, dialer, address, "http/1.1")
		}
	}
	return o.withToken(&http.Client{Transport: t}).Transport
}
