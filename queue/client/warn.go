package client

import (
	"fmt"
	"log"
	"strings"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"
)

// hasLogger reports whether the program has given a logger that writes anything.
func (c *Client) hasLogger() bool { return c.log.Core().Enabled(zap.ErrorLevel) }

// warn logs trouble with a message.
func (l *consumer) warn(what string, j *job, more ...zap.Field) {
	l.c.warn(what, append([]zap.Field{
		zap.String("queue", l.queue), zap.String("group", j.Group),
		zap.Uint32("partition", j.Partition), zap.Uint64("address", j.Address), zap.String("job", j.ID()),
	}, more...)...)
}

// warn logs to the standard log if the program has given no logger.
func (c *Client) warn(what string, fields ...zap.Field) {
	if c.hasLogger() {
		c.log.Warn(what, fields...)
		return
	}
	var line strings.Builder
	values := zapcore.NewMapObjectEncoder()
	for _, f := range fields {
		f.AddTo(values)
		if text, ok := values.Fields[f.Key].(string); ok {
			fmt.Fprintf(&line, " %s=%q", f.Key, text)
		} else {
			fmt.Fprintf(&line, " %s=%v", f.Key, values.Fields[f.Key])
		}
	}
	log.Printf("tierq: %s:%s", what, &line)
}
