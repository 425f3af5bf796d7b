package logbuffer

import (
	"fmt"
	"io"
	"slices"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"

	"github.com/tierq/tierq/internal/escape"
)

// NewLogger returns a logger that writes JSON lines to out through a Buffer. Lines with the field trail, a string
// field, are of the kind Trail. After a loss, the output gets a line with the counts, whatever the level is.
// Hidden characters, such as U+202E, are written as escapes.
func NewLogger(out io.Writer, level zapcore.Level, trail zap.Field) *zap.Logger {
	config := zap.NewProductionEncoderConfig()
	config.EncodeTime = zapcore.RFC3339NanoTimeEncoder
	encoder := zapcore.NewJSONEncoder(config)
	b := &Buffer{out: out, notice: func(lost Counts) []byte { return encodeNotice(encoder, lost) }}
	return zap.New(&core{level, encoder, trail, b}, zap.AddCaller(), zap.ErrorOutput(b))
}

// Of returns the Buffer of a logger of NewLogger. It returns nil for any other logger, and after zap.WrapCore.
func Of(log *zap.Logger) *Buffer {
	if c, ok := log.Core().(*core); ok {
		return c.buffer
	}
	return nil
}

func encodeNotice(encoder zapcore.Encoder, lost Counts) []byte {
	entry := zapcore.Entry{
		Level: zap.WarnLevel, Time: time.Now(), Message: "log lines were dropped: the log's output did not take them",
	}
	if lost[Error]+lost[Trail] > 0 {
		entry.Level = zap.ErrorLevel
	}
	text, err := encoder.EncodeEntry(entry, []zap.Field{
		zap.Uint64("dropped", lost[Other]+lost[Error]+lost[Trail]),
		zap.Uint64("dropped_errors", lost[Error]), zap.Uint64("dropped_trail_records", lost[Trail]),
	})
	if err != nil {
		panic("BUG: three numbers are no JSON: " + err.Error())
	}
	return text.Bytes()
}

// core is zap's own core, but tells the Buffer the kind of each line.
type core struct {
	zapcore.LevelEnabler
	encoder zapcore.Encoder
	trail   zap.Field
	buffer  *Buffer
}

// With implements zapcore.Core.
func (c *core) With(fields []zapcore.Field) zapcore.Core {
	child := *c
	child.encoder = c.encoder.Clone()
	for _, f := range fields {
		f.AddTo(child.encoder)
	}
	return &child
}

// Check implements zapcore.Core.
func (c *core) Check(e zapcore.Entry, checked *zapcore.CheckedEntry) *zapcore.CheckedEntry {
	if c.Enabled(e.Level) {
		return checked.AddCore(e, c)
	}
	return checked
}

// Write implements zapcore.Core.
func (c *core) Write(e zapcore.Entry, fields []zapcore.Field) error {
	text, err := c.encoder.EncodeEntry(e, fields)
	if err != nil {
		return fmt.Errorf("encode a log line: %w", err)
	}
	defer text.Free()
	c.buffer.put(c.kindOf(e, fields), escape.JSON(text.Bytes()))
	if e.Level > zap.ErrorLevel {
		_ = c.buffer.Sync() // The process may end next. A blocked output cannot be told of the failure.
	}
	return nil
}

func (c *core) kindOf(e zapcore.Entry, fields []zapcore.Field) Kind {
	switch {
	case slices.ContainsFunc(fields, c.trail.Equals):
		return Trail
	case e.Level >= zap.ErrorLevel:
		return Error
	}
	return Other
}

// Sync implements zapcore.Core.
func (c *core) Sync() error { return c.buffer.Sync() }
