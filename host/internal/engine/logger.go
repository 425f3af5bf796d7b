package engine

import (
	"fmt"
	"sync"

	"github.com/lni/dragonboat/v4/logger"
	"go.uber.org/zap/zapcore"
)

// routeEngineLog sends the engine's log to the hosts' loggers. The engine has one factory of loggers for the process,
// and panics at a second one. A program that has set its own factory keeps it.
var routeEngineLog = sync.OnceFunc(func() {
	defer func() { _ = recover() }()
	logger.SetLoggerFactory(func(pkg string) logger.ILogger {
		l := &engineLog{name: "raft." + pkg, errors: zapcore.WarnLevel}
		if pkg == "transport" {
			l.errors = zapcore.DebugLevel // a host that is gone; the peer API says so, once
		}
		return l
	})
})

// engineLog is one package's log. The engine reports each election, each dropped proposal and each lost connection as a
// warning or worse; these are an ordinary day, so all but its errors are quieted by one level.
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
