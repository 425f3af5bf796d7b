package partition

import (
	"context"
	"fmt"
	"time"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/node/api"
	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
)

const (
	// reportWait bounds how long a call waits for the first report of a host, which comes soon after either has
	// started.
	reportWait = 3 * time.Second
	reportPoll = 20 * time.Millisecond
)

// mayStore refuses a group's configuration that does not fit the queue or its hosts, or readies the shard for it.
func (p *Partition) mayStore(ctx context.Context, cfg *queue.GroupConfig) error {
	if cfg.Level() == 0 {
		return nil
	}
	options, ok := p.fleet.Options(p.shard) // The shard itself may not have its options yet.
	if !ok {
		return code.New(code.UnknownQueue, "")
	}
	if err := cfg.ValidateOrdering(options.Ordering); err != nil {
		return code.New(code.InvalidArgument, "config: %v", err)
	}
	return p.needLevel(ctx, cfg.Level(), api.FieldsOfConfig(cfg))
}

// needLevel raises the shard to the level that a call needs, or refuses the call. what names the fields, in the plural.
func (p *Partition) needLevel(ctx context.Context, need uint32, what string) error {
	if need == 0 {
		return nil
	}
	for deadline := time.Now().Add(reportWait); p.reader.Meta().FormatLevel < need; {
		older, unheard := p.fleet.Behind(p.shard, need)
		switch {
		case older != 0:
			return code.New(code.LimitReached, "%s need format level %d, which host %d cannot apply: "+
				"finish the upgrade of the fleet", what, need, older)
		case unheard == 0 || need <= queue.LevelDispatch && p.upgraded(unheard):
			return p.proposeLevel(ctx, need)
		case time.Now().After(deadline) || ctx.Err() != nil:
			return &code.Error{Code: code.Unavailable, Effect: code.EffectNone, RetryAfterMs: 1000,
				Text: fmt.Sprintf("%s need format level %d, and host %d has not reported its version: "+
					"start that host, and repeat the call", what, need, unheard)}
		}
		select {
		case <-ctx.Done():
		case <-time.After(reportPoll):
		}
	}
	return nil
}

// awaitReports waits while only the first report of a live host keeps the shard from the newest level.
func (p *Partition) awaitReports(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, reportWait)
	defer cancel()
	for newest := queue.MaxFormatLevel(); p.reader.Meta().FormatLevel < newest && ctx.Err() == nil; {
		if older, unheard := p.fleet.Behind(p.shard, newest); older != 0 || unheard == 0 || !p.fleet.Alive(unheard) {
			return
		}
		select {
		case <-ctx.Done():
		case <-time.After(reportPoll):
		}
	}
}

// upgraded reports whether a host that is down cannot return with the first release. The catalog leaves that release's
// level only after every host has reported a newer version.
func (p *Partition) upgraded(host uint64) bool {
	return !p.fleet.Alive(host) && p.fleet.View().Level() > catalog.CommandLevel
}
