package node

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"go.uber.org/zap"

	"github.com/tierq/tierq/host/event"
	"github.com/tierq/tierq/internal/ctxtime"
	"github.com/tierq/tierq/node/internal/fleet"
)

// StopConfig says what a host waits for before it hands over and stops. A second signal ends both waits.
type StopConfig struct {
	// WaitForCopy bounds the wait of a host that holds the only current copy of a partition, while another full replica
	// catches up. Defaults to 20s. Must be in [1s, 24h].
	WaitForCopy time.Duration `yaml:"wait_for_copy,omitempty"`
	// Pause is how long a full host still serves after its health check has begun to fail, so that balancers notice.
	// Defaults to 0. Must be in [0, 10m].
	Pause time.Duration `yaml:"pause,omitempty"`
}

const (
	defaultWaitForCopy = 20 * time.Second
	maxStopPause       = 10 * time.Minute
	useWait            = "use 1s to 24h"
)

func validWait(d time.Duration) bool { return d == 0 || d >= time.Second && d <= 24*time.Hour }

func (c StopConfig) problems() (out []error) {
	if !validWait(c.WaitForCopy) {
		out = append(out, fmt.Errorf("stop.wait_for_copy: %v: %s", c.WaitForCopy, useWait))
	}
	if c.Pause < 0 || c.Pause > maxStopPause {
		out = append(out, fmt.Errorf("stop.pause: %v: use 0s to 10m", c.Pause))
	}
	return out
}

// Shutdown stops a host of a fleet as `tierq serve` does at a signal: it makes the waits of Config.Stop, and then calls
// Close. The end of ctx cuts only the waits short.
func (n *Node) Shutdown(ctx context.Context) error {
	n.prepareStop(ctx)
	return n.Close()
}

// prepareStop makes the waits of StopConfig, or fewer if ctx ends. The host serves meanwhile. Its health check passes
// during the first wait, because the host that catches up is not ready, and a balancer needs one host.
func (n *Node) prepareStop(ctx context.Context) {
	if n.cfg.Self().Role != RoleFull {
		return
	}
	n.awaitCopies(ctx)
	n.health.Stop()
	if pause := n.cfg.Stop.Pause; pause > 0 {
		n.log.Info("the health check fails: the host serves on, until balancers have noticed", zap.Duration("pause", pause))
		ctxtime.Sleep(ctx, pause)
	}
}

const (
	// copyLook is how often a stopping host looks for another copy.
	copyLook = 25 * time.Millisecond
	// copyNotice is after how long it says so: the report of a replica that is in sync may be on its way.
	copyNotice = time.Second
	// namedShards bounds the shards that a line names.
	namedShards = 10
)

// awaitCopies waits while this host holds the only current copy of a shard, and another copy can come.
func (n *Node) awaitCopies(ctx context.Context) {
	limit, began := cmp.Or(n.cfg.Stop.WaitForCopy, defaultWaitForCopy), time.Now()
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	only, told := fleet.NewOnlyCopies(n.member), false
	for shards, cold := only.Shards(), only.Cold(); len(shards)+cold > 0; shards, cold = only.Shards(), only.Cold() {
		log := n.log.With(zap.Int("count", len(shards)+cold), zap.Uint64s("shards", shards[:min(len(shards), namedShards)]))
		if ctx.Err() != nil {
			log.Warn("the host stops with the only current copy: these partitions are unavailable until it is back",
				event.Is("stop-without-copy"))
			return
		}
		if !told && time.Since(began) >= copyNotice {
			told = true
			log.Warn("the host holds the only current copy, and waits for another host to catch up: "+
				"a second signal ends the wait", event.Is("stop-waits"), zap.Duration("at_most", limit))
		}
		ctxtime.Sleep(ctx, copyLook)
	}
	if told {
		n.log.Info("the stop goes on: no other host is catching up any more", zap.Duration("waited", time.Since(began)))
	}
}
