package host

import (
	"context"
	"time"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/host/internal/task"
	"github.com/tierq/tierq/queue/code"
)

// firstReportPoll is how often a change of the catalog looks whether a host that has just started has reported.
const firstReportPoll = 10 * time.Millisecond

// levelFor raises the catalog to catalog.LevelLimits ahead of a command whose rules depend on the level, if every host
// understands that level. Until then the command goes by the old rules, or is refused if it has no old form.
func (h *RaftHost) levelFor(ctx context.Context, c catalog.Command) error {
	if what := needsLabelsLevel(c); what != "" {
		return h.requireLevel(ctx, catalog.LevelLabels, what)
	}
	tenant, needed := "", false
	switch c := c.(type) {
	case *catalog.PutTenant:
		tenant, needed = c.Tenant.Name, c.Tenant.Limits != catalog.Limits{}
	case *catalog.CreateQueue, *catalog.GrowQueue, *catalog.MoveQueue:
		if err := h.raiseToNewest(ctx); err != nil {
			return err
		}
	default:
		return nil
	}
	for h.Catalog().Level() < catalog.LevelLimits {
		behind, starting := h.behindLevel(catalog.LevelLimits)
		switch {
		case behind == 0:
			return h.raiseCatalog(ctx, catalog.LevelLimits)
		case starting && tenant != "" && ctx.Err() == nil:
			task.Pause(ctx, firstReportPoll)
		case needed:
			return code.New(code.LimitReached, "host %d has not reported a version that knows quotas of partitions, "+
				"groups, leases and streams: start or upgrade that host, and repeat the call", behind)
		default:
			return nil
		}
	}
	return nil
}

// raiseToNewest raises the catalog to this version's level once every host has reported that level. The catalog's
// leader does so unasked, because a host that restarts during an outage cannot learn the absent host's version.
func (h *RaftHost) raiseToNewest(ctx context.Context) error {
	if h.Catalog().Reached(catalog.LevelForget) {
		return nil
	}
	if behind, _ := h.behindLevel(catalog.LevelForget); behind != 0 {
		return nil
	}
	return h.raiseCatalog(ctx, catalog.LevelForget)
}

// needsLabelsLevel names what a command brings that needs catalog.LevelLabels; "" if nothing does.
func needsLabelsLevel(c catalog.Command) string {
	switch c := c.(type) {
	case *catalog.SetLabels:
		return "labels of queues"
	case *catalog.StartTask, *catalog.CancelTask, *catalog.ReportTasks:
		return "move tasks"
	case *catalog.CreateAccessToken:
		if c.Token.Signs() {
			return "tokens for SQS"
		}
	case *catalog.CreateQueue:
		if c.Labels != (catalog.LabelSet{}) {
			return "labels of queues"
		}
	}
	return ""
}

// requireLevel raises the catalog to a level, and refuses if a host does not understand that level.
func (h *RaftHost) requireLevel(ctx context.Context, level uint32, what string) error {
	for !h.Catalog().Reached(level) {
		switch behind, starting := h.behindLevel(level); {
		case behind == 0:
			return h.raiseCatalog(ctx, level)
		case starting && ctx.Err() == nil:
			task.Pause(ctx, firstReportPoll)
		default:
			return code.New(code.LimitReached, "host %d has not reported a version that knows %s: "+
				"start that host or finish the upgrade, and repeat the call", behind, what)
		}
	}
	return nil
}

func (h *RaftHost) raiseCatalog(ctx context.Context, level uint32) error {
	r, err := h.ProposeCatalog(ctx, &catalog.RaiseLevel{Level: level})
	if err != nil { // Whatever became of the raise, the caller's own command was not tried.
		return &code.Error{Code: code.NoLeader, Effect: code.EffectNone, RetryAfterMs: 200, Cause: err}
	}
	return r.Err()
}

// behindLevel returns a host, listed or registered, that has not reported a level of the catalog; 0 if all have.
// starting says that the host's first report may be on its way. Every host reads the catalog, so witnesses count.
func (h *RaftHost) behindLevel(level uint32) (hostID uint64, starting bool) {
	v := h.Catalog()
	var ids []uint64
	for _, listed := range h.cfg.Hosts {
		ids = append(ids, listed.ID)
	}
	for _, registered := range v.Hosts() {
		ids = append(ids, registered.ID)
	}
	for _, id := range ids {
		gone := v.RemovedHost(id) || v.HostState(id) == catalog.HostLost
		if id == h.cfg.HostID || gone || h.peers.CommandLevel(id) >= level {
			continue
		}
		_, reported := h.peers.FormatLevel(id)
		return id, !reported && h.tasks.Uptime() < registrationWait
	}
	return 0, false
}
