package admission

import (
	"cmp"
	"io"
	"net/http"
	"slices"
	"strconv"
	"time"

	"github.com/tierq/tierq/node/internal/budget"
)

const (
	// pageBytes is the room to reserve for an answer that holds stored messages.
	pageBytes = 4 << 20
	// pieceBytes is the unit in which the progress of an answer shows.
	pieceBytes = 256 << 10
	// unreadTimeout is how long an answer may stall while its queue is short of room. With room there is
	// no limit: a consumer need not read while it works.
	unreadTimeout = 2 * time.Second
	// lingerTimeout is how long the rest of a refused HTTP/1 body is discarded.
	lingerTimeout = 2 * time.Second
)

// writer charges answers while they are written, and ends a call whose unread answer is in the way.
type writer struct {
	http.ResponseWriter
	call    *Call
	watch   watch
	key     budget.Key // of charged
	charged int        // check changes it while the watch is on
	stalled bool
	corked  bool // flushes wait for the end of Call.Together

	// The answer to an HTTP/1 request whose body is left. It is a short refusal.
	earlyStatus int
	early       []byte
}

// Unwrap serves http.ResponseController.
func (w *writer) Unwrap() http.ResponseWriter { return w.ResponseWriter }

func (w *writer) WriteHeader(status int) {
	if w.call.bodyLeft() {
		w.earlyStatus = status
		return
	}
	w.ResponseWriter.WriteHeader(status)
}

func (w *writer) Write(p []byte) (written int, err error) {
	if w.call.bodyLeft() {
		w.early = append(w.early, p...)
		return len(p), nil
	}
	w.begin(len(p))
	defer w.end()
	for piece := range slices.Chunk(p, pieceBytes) {
		n, err := w.ResponseWriter.Write(piece)
		if written += n; err != nil {
			return written, err
		}
		w.watch.moved.Add(int64(n))
	}
	return written, nil
}

// Flush implements http.Flusher.
func (w *writer) Flush() {
	_ = w.FlushError() // The next write fails too.
}

// FlushError serves http.ResponseController.
func (w *writer) FlushError() error {
	if w.corked || w.call.bodyLeft() {
		return nil
	}
	return w.flush()
}

// Together flushes the answers that send writes once, at the end. Only the goroutine that writes may call it.
func (c *Call) Together(send func() error) error {
	c.writer.corked = true
	err := send()
	c.writer.corked = false
	return cmp.Or(err, c.writer.FlushError())
}

func (w *writer) flush() error {
	w.begin(0)
	defer w.end()
	return http.NewResponseController(w.ResponseWriter).Flush()
}

func (w *writer) begin(bytes int) {
	if w.key = w.call.answerKey(); bytes > callBytes {
		w.charge(bytes)
		w.call.answer.Load().Release() // The real size replaces the reserved one.
		if h := w.call.only; h != nil {
			h.Release()
		}
	}
	w.watch.start(w)
}

func (w *writer) charge(bytes int) {
	w.charged += bytes
	w.call.gate.answers.Force(w.key, bytes)
}

func (w *writer) end() {
	w.watch.stop()
	if w.charged > 0 {
		w.call.gate.answers.Return(w.key, w.charged)
	}
	w.charged, w.stalled = 0, false
}

func (w *writer) check(_, idle time.Duration, _ int64) bool {
	c := w.call
	if idle > 0 && !w.stalled { // A stream that cannot answer stops reading, and its window fills.
		w.stalled = true
		w.charge(callBytes + c.unreadInMemory(c.gate.window, 0))
	}
	if idle < unreadTimeout || !c.gate.answers.IsShort(w.key) {
		return true
	}
	c.gate.unreadAnswers.Add(1)
	_ = http.NewResponseController(w.ResponseWriter).SetWriteDeadline(longAgo) // It fails on a closed connection.
	return false
}

// sendEarlyAnswer sends the whole answer, and then discards the body for a while. A client that reads as it sends
// stops at once. A client that reads only after its last byte would otherwise get a reset in place of the answer.
func (w *writer) sendEarlyAnswer() {
	c := w.call
	w.Header().Set("Connection", "close")
	plain := !c.format.enveloped // gRPC's trailers follow only when the handler returns.
	if plain {
		w.Header().Set("Content-Length", strconv.Itoa(len(w.early)))
	}
	_ = http.NewResponseController(w.ResponseWriter).EnableFullDuplex()
	w.ResponseWriter.WriteHeader(cmp.Or(w.earlyStatus, http.StatusOK))
	_, _ = w.ResponseWriter.Write(w.early)
	_ = w.flush()
	if plain && !c.body.late.Load() {
		c.setReadDeadline(time.Now().Add(lingerTimeout))
		_, _ = io.Copy(io.Discard, &c.body)
	}
	c.setReadDeadline(longAgo)
}
