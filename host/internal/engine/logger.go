package engine

import (
	"fmt"
	"sync"

	"github.com/lni/dragonboat/v4/logger"
	"go.uber.org/zap/zapcore"
)

// routeEngineLog sends dragonboat's log to the hosts' loggers. Dragonboat has one logger factory for the process, and
// panics at a second one. A program that has set its own factory keeps it.
var routeEngineLog = sync.OnceFunc(func() {
	defer func() { _ = recover() }()
	logger.SetLoggerFactory(func(pkg string) logger.ILogger {
		l := &engineLog{name: "raft." + pkg, errors: zapcore.WarnLevel}
		if pkg == "transport" {
			// The transport's errors mean that a host is gone, which the peer API logs once.
			l.errors = zapcore.DebugLevel
		}
		return l
	})
})

// engineLog is the logger of one of dragonboat's packages. Dragonboat logs each election, dropped proposal and lost
// connection as a warning or worse. These events are routine, so its errors become warnings, and its other lines become
// debug lines.
type engineLog struct {
	name   string
	errors zapcore.Level
}

func (l *engineLog) SetLevel(logger.LogLevel) { /* the zap core decides */ }

func (l *engineLog) Debugf(format string, args ...any) {}

func (l *engineLog) Infof(format string, args ...any) {
	openHosts.logf(l.name, zapcore.DebugLevel, format, args)
}

func (l *engineLog) Warningf(format string, args ...any) {
	openHosts.logf(l.name, zapcore.DebugLevel, format, args)
}

func (l *engineLog) Errorf(format string, args ...any) {
	openHosts.logf(l.name, l.errors, format, args)
}

// Panicf must not return: the engine relies on it.
func (l *engineLog) Panicf(format string, args ...any) {
	openHosts.logf(l.name, zapcore.ErrorLevel, format, args)
	panic(fmt.Sprintf(format, args...))
}
