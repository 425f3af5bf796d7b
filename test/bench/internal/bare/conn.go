package bare

import (
	"bufio"
	"net"
	"sync"
	"time"
)

// ackEvery is how often a consumer acknowledges what it has handled.
const ackEvery = 20 * time.Millisecond

// Conn is a client's connection to one host. Safe for concurrent use. After an error, confirmations just stay away:
// the benchmark notices a host that has ended.
type Conn struct {
	conn   net.Conn
	wake   chan struct{}
	closed chan struct{}
	tasks  sync.WaitGroup

	mu      sync.Mutex
	out     []byte
	waiting map[byte][]func(error)
}

// Dial connects to a host. handle gets the messages after Subscribe, and may be nil without that call.
func Dial(addr string, bufferBytes int, handle func(body []byte)) (*Conn, error) {
	conn, err := net.Dial("tcp", addr)
	if err != nil {
		return nil, err
	}
	c := &Conn{conn: conn, wake: make(chan struct{}, 1), closed: make(chan struct{}), waiting: map[byte][]func(error){}}
	c.tasks.Go(func() { c.read(bufio.NewReaderSize(conn, bufferBytes), handle) })
	c.tasks.Go(c.write)
	return c, nil
}

// Close ends the connection.
func (c *Conn) Close() {
	close(c.closed)
	_ = c.conn.Close()
	c.tasks.Wait()
}

// Open replaces the host's queues by n new queues. All hosts must be asked at the same time.
func (c *Conn) Open(n int, done func(error)) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.waiting[0] = append(c.waiting[0], done)
	_, _ = c.conn.Write(appendFrame(nil, kindOpen, byte(n), nil))
}

// Subscribe asks for a queue's messages.
func (c *Conn) Subscribe(queue int) {
	_, _ = c.conn.Write(appendFrame(nil, kindSubscribe, byte(queue), nil))
}

// Publish sends a message: by itself if alone is set, and otherwise together with the next messages. The calls for one
// connection must not mix both ways at one time.
func (c *Conn) Publish(queue int, body []byte, alone bool, done func(error)) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.waiting[byte(queue)] = append(c.waiting[byte(queue)], done)
	if c.out = appendFrame(c.out, kindPublish, byte(queue), body); alone {
		_, _ = c.conn.Write(c.out)
		c.out = c.out[:0]
		return
	}
	select {
	case c.wake <- struct{}{}:
	default:
	}
}

func (c *Conn) write() {
	for buf := []byte(nil); ; {
		select {
		case <-c.closed:
			return
		case <-c.wake:
		}
		c.mu.Lock()
		buf, c.out = c.out, buf[:0]
		c.mu.Unlock()
		_, _ = c.conn.Write(buf)
	}
}

func (c *Conn) read(r *bufio.Reader, handle func([]byte)) {
	for acked := time.Now(); ; {
		f, err := peekFrame(r)
		if err != nil {
			return
		}
		if f.kind() == kindConfirm {
			c.confirm(f.queue(), int(le.Uint16(f.body())))
		} else if handle(f.body()); time.Since(acked) > ackEvery {
			acked = time.Now()
			_, _ = c.conn.Write(appendFrame(nil, kindAck, f.queue(), nil))
		}
		_, _ = r.Discard(len(f)) // The frame is buffered.
	}
}

func (c *Conn) confirm(queue byte, n int) {
	c.mu.Lock()
	confirmed := c.waiting[queue][:n]
	c.waiting[queue] = c.waiting[queue][n:]
	c.mu.Unlock()
	for _, done := range confirmed {
		done(nil)
	}
}
