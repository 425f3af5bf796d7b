package admin

import (
	"net/http"
	"time"
)

const (
	// A reader must take each piece of pieceBytes within pieceTimeout.
	pieceTimeout = 10 * time.Second
	pieceBytes   = 64 << 10
)

// cutStuckReaders ends the answer to a reader that has stopped reading. Such a reader would keep one of the listener's
// few connections for good. It would also keep a CPU profile or a trace running, and a trace piles up in memory.
func cutStuckReaders(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		d := deadlineWriter{w}
		next.ServeHTTP(d, r)
		d.setDeadline(time.Now().Add(pieceTimeout)) // for what the server has yet to flush
	})
}

type deadlineWriter struct{ http.ResponseWriter }

func (w deadlineWriter) Write(p []byte) (written int, err error) {
	defer w.setDeadline(time.Time{}) // HTTP/2 ends a stream at its deadline, also while the handler writes nothing.
	for {
		w.setDeadline(time.Now().Add(pieceTimeout))
		n, err := w.ResponseWriter.Write(p[written:min(written+pieceBytes, len(p))])
		if written += n; err != nil || written == len(p) {
			return written, err
		}
	}
}

func (w deadlineWriter) setDeadline(t time.Time) {
	_ = http.NewResponseController(w.ResponseWriter).SetWriteDeadline(t) // It fails on a closed connection.
}
