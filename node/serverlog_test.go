package node

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"github.com/tierq/tierq/internal/faketime"
)

func TestServerLogIsBounded(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		core, logs := observer.New(zap.WarnLevel)
		l := newServerLog(zap.New(core), "api")
		for range 1000 {
			l.Print("http: TLS handshake error")
		}
		require.Len(t, logs.TakeAll(), serverLogBurst)

		l.Print("http2: panic serving 127.0.0.1:1: boom")
		line := logs.TakeAll()[0]
		require.Equal(t, zap.ErrorLevel, line.Level)
		require.EqualValues(t, 1000-serverLogBurst, line.ContextMap()["skipped"])

		time.Sleep(serverLogEvery + time.Second) // the bubble's clock
		l.Print(strings.Repeat("x", 1<<20))
		require.Len(t, logs.TakeAll()[0].ContextMap()["error"], maxServerLogBytes)
	})
}
