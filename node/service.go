package node

import (
	"cmp"
	"context"
	"strings"
	"time"

	"go.uber.org/zap"

	"github.com/tierq/tierq/internal/systemd"
	"github.com/tierq/tierq/queue/code"
)

const (
	// readyLook is how often a starting service asks whether its host is ready.
	readyLook = 200 * time.Millisecond
	// closeWithin is the time that a service asks for Close: twice its bound, for a slow disk.
	closeWithin = 30 * time.Second
	// notReady begins the status of a host that has its data directory and ports. The script `install` looks for it.
	notReady = "Not ready: "
)

// RunService is RunUntil for a process whose only job is the host. Under a systemd unit of Type=notify, it reports that
// the service is ready when /readyz would first pass, and until then what the host waits for.
func RunService(ctx, patience context.Context, cfg Config, log *zap.Logger) error {
	return runUnder(ctx, patience, cfg, log, systemd.FromEnv())
}

// reportStart returns when the manager knows that ready has passed, when ctx ends, or when refused is closed. The wait
// has no limit: a host that waits for others must go on running, or they could never get ready either.
func reportStart(ctx context.Context, refused <-chan struct{}, m systemd.Manager, ready func() error, log *zap.Logger) {
	if m == "" {
		return
	}
	for warned := false; ctx.Err() == nil; {
		var err error
		if why := ready(); why != nil {
			err = m.Status(notReady + firstReason(why))
		} else if err = m.Ready("Serving"); err == nil {
			return
		}
		if err != nil && !warned {
			warned = true
			log.Warn("the service manager does not hear how the start goes: check NOTIFY_SOCKET", zap.Error(err))
		}
		select {
		case <-refused:
			return
		case <-ctx.Done():
		case <-time.After(readyLook):
		}
	}
}

// firstReason returns the first line of a failed check of readiness, without an error code.
func firstReason(why error) string {
	text := why.Error()
	if e := code.Of(why); e != nil {
		text = cmp.Or(e.Text, text)
	}
	text, _, _ = strings.Cut(text, "\n")
	return text
}

// longest returns how long Shutdown may take.
func (c StopConfig) longest() time.Duration {
	return cmp.Or(c.WaitForCopy, defaultWaitForCopy) + c.Pause + closeWithin
}
