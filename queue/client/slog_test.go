package client

import (
	"bytes"
	"errors"
	"log/slog"
	"testing"

	"github.com/stretchr/testify/assert"
	"go.uber.org/zap"
)

func TestSlog(t *testing.T) {
	var out bytes.Buffer
	var o Options
	o.EnsureDefaults()
	assert.Nil(t, o.Logger.Check(zap.ErrorLevel, ""), "the standard log is used only if no logger takes an error")

	o.Slog = slog.New(slog.NewTextHandler(&out, nil))
	o.EnsureDefaults()
	o.Logger.Debug("below the level")
	assert.Empty(t, out.String())
	o.Logger.With(zap.String("queue", "q")).Warn("lost", zap.Uint64("address", 7), zap.Error(errors.New("too late")))
	assert.Regexp(t, `^time=\S+ level=WARN msg="tierq: lost" queue=q address=7 error="too late"\n$`, out.String())
	o.Logger.Error("crashed")
	assert.Contains(t, out.String(), "level=ERROR")

	own := zap.NewNop()
	o.Logger = own
	o.EnsureDefaults()
	assert.Same(t, own, o.Logger)
}
