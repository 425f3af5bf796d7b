package node

import (
	"bytes"
	"log"
	"sync/atomic"
	"time"

	"go.uber.org/zap"
	"golang.org/x/time/rate"
)

const (
	// A listener logs serverLogBurst faults at once, and then one every serverLogEvery.
	serverLogBurst = 10
	serverLogEvery = 10 * time.Second
	// maxServerLogBytes bounds a fault's text, which may quote what a client has sent. A panic's stack fits.
	maxServerLogBytes = 16 << 10
)

// serverLog takes the lines of an http.Server into the host's log. Anybody can fail a handshake, so the rate is
// bounded. Panics have a budget of their own, so that failed handshakes cannot hide them.
type serverLog struct {
	log            *zap.Logger
	faults, panics *rate.Limiter
	skipped        atomic.Uint64
}

// newServerLog returns an http.Server.ErrorLog.
func newServerLog(to *zap.Logger, listener string) *log.Logger {
	return log.New(&serverLog{
		log:    to.With(zap.String("listener", listener)),
		faults: rate.NewLimiter(rate.Every(serverLogEvery), serverLogBurst),
		panics: rate.NewLimiter(rate.Every(serverLogEvery), serverLogBurst),
	}, "", 0)
}

func (l *serverLog) Write(line []byte) (int, error) {
	budget, level, text := l.faults, zap.WarnLevel, "a connection failed"
	if _, rest, _ := bytes.Cut(line, []byte(": ")); bytes.HasPrefix(rest, []byte("panic serving")) {
		budget, level, text = l.panics, zap.ErrorLevel, "a handler panicked"
	}
	if budget.Allow() {
		fault := bytes.TrimSpace(line[:min(len(line), maxServerLogBytes)])
		l.log.Log(level, text, zap.ByteString("error", fault), zap.Uint64("skipped", l.skipped.Swap(0)))
	} else {
		l.skipped.Add(1)
	}
	return len(line), nil
}
