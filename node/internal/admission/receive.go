package admission

import (
	"bytes"
	"compress/gzip"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"sync"

	"google.golang.org/protobuf/proto"

	"github.com/tierq/tierq/queue/code"
)

// A message of unknown length gets a buffer of firstBytes, which grows by the factor growth.
const (
	firstBytes = 4 << 10
	growth     = 4
)

// Receive reads the next message into msg. Only one goroutine may call it.
//
// The error is io.EOF at the end of a stream, a *code.Error without effect, or a *connect.Error if the client is gone.
// A stream can go on after an error unless Ended says otherwise. The hold is never nil, and the caller must release
// the hold if the call is a stream that has not ended.
func (c *Call) Receive(ctx context.Context, msg proto.Message) (*Hold, error) {
	c.received++
	h := &Hold{call: c, key: Caller{Tenant: c.tenant, Queue: c.queue}}
	if !c.procedure.Stream {
		c.only = h
	}
	err := c.receive(ctx, h, msg)
	if err != nil && (h.built == 0 || c.Ended()) { // Otherwise msg was built for Identify's sake.
		h.Release()
	}
	return h, err
}

// Ended reports whether Receive can read no further message.
func (c *Call) Ended() bool { return c.failed != nil }

func (c *Call) fail(err error) error {
	c.failed = c.body.failure(err)
	return c.failed
}

func (c *Call) receive(ctx context.Context, h *Hold, msg proto.Message) error {
	if c.failed != nil {
		return c.failed
	}
	read := c.readOnly
	if c.procedure.Stream {
		read = c.readNext
	}
	b, err := read(ctx, h)
	if err != nil {
		return err
	}
	defer b.free()
	if c.format.gzip && len(b.data) > 0 && (!c.format.enveloped || c.prefix[0] == flagCompressed) {
		if b, err = c.inflate(ctx, h, b.data); err != nil {
			return err
		}
		defer b.free()
	}
	if err := h.admitSize(len(b.data)); err != nil { // The size of a chunked or compressed message is known only now.
		return err
	}
	return c.decode(ctx, h, b.data, msg)
}

// readOnly reads a body that holds exactly one message.
func (c *Call) readOnly(ctx context.Context, h *Hold) (b *buffer, err error) {
	c.body.watch.start(&c.body)
	defer c.body.watch.stop()
	switch {
	case c.format.enveloped:
		if err = h.resize(ctx, 0, 0, c.announced()); err == nil {
			b, err = c.readEnvelope(ctx, h, 0)
		}
	case c.length >= 0:
		b, err = c.readExactly(ctx, h, c.length)
	default:
		b, err = c.readAll(ctx, h, &c.body, 0, MaxMessageBytes)
	}
	if err != nil {
		return nil, c.fail(err)
	}
	if n, err := io.ReadFull(&c.body, c.prefix[1:2]); n > 0 {
		return nil, c.fail(malformed("this call takes one message"))
	} else if err != io.EOF {
		return nil, c.fail(err)
	}
	return b, nil
}

// announced returns the most that is left of a body with one message.
func (c *Call) announced() int {
	switch {
	case c.body.ended:
		return 0
	case c.length < 0:
		return MaxMessageBytes
	}
	return int(min(c.length, MaxMessageBytes))
}

// readNext reads a stream's next message. The wait for its first byte has no deadline and no charge.
func (c *Call) readNext(ctx context.Context, h *Hold) (*buffer, error) {
	if c.skip > 0 {
		c.body.watch.start(&c.body)
		_, err := io.CopyN(io.Discard, &c.body, c.skip)
		c.body.watch.stop()
		if c.skip = 0; err != nil {
			return nil, c.fail(err)
		}
	}
	n, err := io.ReadAtLeast(&c.body, c.prefix[:], 1)
	if err == io.EOF {
		c.failed = err
		return nil, err
	} else if err != nil {
		return nil, c.fail(err)
	}
	c.body.watch.start(&c.body)
	defer c.body.watch.stop()
	return c.readEnvelope(ctx, h, n)
}

// readEnvelope reads a message of whose prefix have bytes are read.
func (c *Call) readEnvelope(ctx context.Context, h *Hold, have int) (*buffer, error) {
	if _, err := io.ReadFull(&c.body, c.prefix[have:]); err != nil {
		return nil, c.fail(err)
	}
	if flags := c.prefix[0]; flags != 0 && (flags != flagCompressed || !c.format.gzip) {
		return nil, c.fail(malformed("a message has unknown flags, or a compression that no header names"))
	}
	return c.readExactly(ctx, h, int64(binary.BigEndian.Uint32(c.prefix[1:])))
}

func (c *Call) readExactly(ctx context.Context, h *Hold, size int64) (*buffer, error) {
	c.skip = size
	if size > MaxMessageBytes {
		return nil, tooLarge()
	}
	head, err := c.readHead(h, int(size))
	if err != nil {
		return nil, c.fail(err)
	}
	c.skip -= int64(len(head))
	if err := h.admitSize(int(size)); err != nil {
		return nil, err
	}
	if err := h.resize(ctx, int(size), 0, int(c.skip)); err != nil {
		return nil, err
	}
	c.skip = 0
	b := newBuffer(int(size))
	if _, err := io.ReadFull(&c.body, b.data[copy(b.data, head):]); err != nil {
		return nil, c.fail(err)
	}
	return b, nil
}

// readHead reads the beginning of a publish, and charges h to the queue that the publish names. A flood of one queue
// then holds up no other queue, from however many connections it comes.
func (c *Call) readHead(h *Hold, size int) ([]byte, error) {
	if !c.procedure.Publish || c.procedure.Raw != nil || c.format.gzip && c.prefix[0] == flagCompressed ||
		c.format.gzip && !c.format.enveloped {
		return nil, nil
	}
	head := c.head[:min(size, headBytes)]
	if _, err := io.ReadFull(&c.body, head); err != nil {
		return nil, err
	}
	if name := queueOf(head, c.format.json); len(name) > 0 && string(name) != c.queue {
		h.returnRequest()
		c.queue = string(name)
		h.key.Queue = c.queue
	}
	return head, nil
}

// readAll reads a message of unknown length, probably not above expected. packed is the size of the gzip data that r
// inflates, if any. The message is measured whenever its buffer is full, so that a bad one is refused early.
func (c *Call) readAll(ctx context.Context, h *Hold, r io.Reader, packed, expected int) (*buffer, error) {
	b := newBuffer(0)
	for n := 0; ; {
		size := min(max(n*growth, firstBytes), MaxMessageBytes+1)
		if n <= expected {
			size = min(size, expected+1)
		}
		if err := h.resize(ctx, packed+size, packed+n, c.announced()); err != nil {
			return nil, err
		}
		old := b
		b = newBuffer(size)
		copy(b.data, old.data)
		old.free()
		var err error
		for more := 0; n < size && err == nil; n += more {
			more, err = r.Read(b.data[n:])
		}
		switch {
		case n > MaxMessageBytes:
			err = tooLarge()
		case err == io.EOF:
			b.data = b.data[:n]
			return b, nil
		case err == nil && (packed > 0 || !c.format.gzip):
			err = c.checkBeginning(b.data)
		}
		if err != nil {
			b.free()
			return nil, err
		}
	}
}

var inflaters = sync.Pool{New: func() any { return new(gzip.Reader) }}

func (c *Call) inflate(ctx context.Context, h *Hold, packed []byte) (*buffer, error) {
	z := inflaters.Get().(*gzip.Reader)
	source := bytes.NewReader(packed)
	defer func() {
		source.Reset(nil) // The pool must not keep the request.
		inflaters.Put(z)
	}()
	if z.Reset(source) != nil {
		return nil, c.fail(malformed("it is not gzip"))
	}
	// Gzip ends with the inflated size. That may understate, but data that overstates is invalid anyway.
	stated := binary.LittleEndian.Uint32(packed[len(packed)-4:])
	if stated > MaxMessageBytes {
		return nil, tooLarge()
	}
	b, err := c.readAll(ctx, h, z, len(packed), int(stated))
	if _, refused := errors.AsType[*code.Error](err); err != nil && !refused {
		return nil, c.fail(malformed("its gzip data is damaged"))
	}
	return b, err
}
