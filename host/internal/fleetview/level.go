package fleetview

import (
	"context"
	"slices"
	"time"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/host/internal/task"
	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
)

// firstReportPoll is how often a change of the catalog looks whether a host that has just started has reported.
const firstReportPoll = 10 * time.Millisecond

// raiseFor raises the catalog's level ahead of a command whose rules depend on the level, if every host understands
// that level. Until then the command goes by the old rules, or is refused if it has no old form.
func (c *Client) raiseFor(ctx context.Context, command catalog.Command) error {
	create, ok := command.(*catalog.CreateAccessToken)
	if ok && create.Token.Roles&catalog.RoleBackup != 0 {
		return c.requireLevel(ctx, catalog.LevelKeep, "the role backup")
	}
	if ok && create.Token.HasTerms() {
		return c.requireLevel(ctx, catalog.LevelGrants, "tokens with grants or an expiry")
	}
	if start, ok := command.(*catalog.StartRedrive); ok && start.Redrive.Former != (catalog.FormerOwner{}) {
		return c.requireLevel(ctx, catalog.LevelMessageMoves, "redrives for a former queue or group")
	}
	if o := optionsOf(command); o.Level() != 0 {
		return c.requireLevel(ctx, catalog.LevelKeep, "keep_unmatched_ms and keep_unmatched_bytes")
	}
	if what := needsLabelsLevel(command); what != "" {
		return c.requireLevel(ctx, catalog.LevelLabels, what)
	}
	tenant, needed := "", false
	switch command := command.(type) {
	case *catalog.SetLayout, *catalog.CancelLayout:
		return c.requireLevel(ctx, catalog.LevelLayouts, "changes of layout")
	case *catalog.PauseRepair:
		return c.requireLevel(ctx, catalog.LevelLayouts, "repairs")
	case *catalog.StartRedrive, *catalog.ReportRedrives:
		return c.requireLevel(ctx, catalog.LevelRedrives, "redrives in the fleet")
	case *catalog.StartMessageMove, *catalog.ReportMessageMove, *catalog.CancelMessageMove:
		return c.requireLevel(ctx, catalog.LevelMessageMoves, "message moves")
	case *catalog.SetStandby:
		return c.requireLevel(ctx, catalog.LevelStandby, "standby hosts")
	case *catalog.PutHold, *catalog.EndHold:
		return c.requireLevel(ctx, catalog.LevelKeep, "holds for backups")
	case *catalog.RecordBackup:
		return c.requireLevel(ctx, catalog.LevelKeep, "records of backups")
	case *catalog.PutTenant:
		tenant, needed = command.Tenant.Name, command.Tenant.Limits != catalog.Limits{}
	case *catalog.CreateQueue, *catalog.GrowQueue, *catalog.MoveQueue:
		if err := c.RaiseToNewest(ctx); err != nil {
			return err
		}
	default:
		return nil
	}
	for c.roster.Catalog().Level() < catalog.LevelLimits {
		behind, starting := c.behindLevel(catalog.LevelLimits)
		switch {
		case behind == 0:
			return c.raise(ctx, catalog.LevelLimits)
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

// RaiseToNewest raises the catalog to the newest level that every host has reported, from 5 on. The catalog's
// leader does so unasked, because a host that restarts during an outage cannot learn the absent host's version.
func (c *Client) RaiseToNewest(ctx context.Context) error {
	for _, level := range [...]uint32{catalog.LevelMessageMoves, catalog.LevelKeep, catalog.LevelForget} {
		if c.roster.Catalog().Reached(level) {
			break
		}
		if behind, _ := c.behindLevel(level); behind == 0 {
			return c.raise(ctx, level)
		}
	}
	return nil
}

// optionsOf returns the options of a queue that a command carries.
func optionsOf(command catalog.Command) queue.QueueOptions {
	switch command := command.(type) {
	case *catalog.CreateQueue:
		return command.Options
	case *catalog.ConfigureQueue:
		return command.Options
	}
	return queue.QueueOptions{}
}

// needsLabelsLevel names the feature of a command that needs catalog.LevelLabels; "" if there is none.
func needsLabelsLevel(command catalog.Command) string {
	switch command := command.(type) {
	case *catalog.SetLabels:
		return "labels of queues"
	case *catalog.StartTask, *catalog.CancelTask, *catalog.ReportTasks:
		return "move tasks"
	case *catalog.CreateAccessToken:
		if command.Token.Signs() {
			return "tokens for SQS"
		}
	case *catalog.CreateQueue:
		if command.Labels != (catalog.LabelSet{}) {
			return "labels of queues"
		}
	}
	return ""
}

// requireLevel raises the catalog to a level, and refuses if a host does not understand that level.
func (c *Client) requireLevel(ctx context.Context, level uint32, what string) error {
	for !c.roster.Catalog().Reached(level) {
		switch behind, starting := c.behindLevel(level); {
		case behind == 0:
			return c.raise(ctx, level)
		case starting && ctx.Err() == nil:
			task.Pause(ctx, firstReportPoll)
		default:
			return code.New(code.LimitReached, "host %d has not reported a version that knows %s: "+
				"start that host or finish the upgrade, and repeat the call", behind, what)
		}
	}
	return nil
}

func (c *Client) raise(ctx context.Context, level uint32) error {
	r, err := c.Propose(ctx, &catalog.RaiseLevel{Level: level})
	if err != nil { // The caller's own command was not tried, even if the raise has happened.
		return &code.Error{Code: code.NoLeader, Effect: code.EffectNone, RetryAfterMs: 200, Cause: err}
	}
	return r.Err()
}

// behindLevel returns a host, listed or registered, that has not reported a level of the catalog; 0 if all have.
// starting says that the host's first report may be on its way. Every host reads the catalog, so witnesses count.
func (c *Client) behindLevel(level uint32) (hostID uint64, starting bool) {
	v := c.roster.Catalog()
	for _, h := range slices.Concat(c.o.Listed, v.Hosts()) {
		gone := v.RemovedHost(h.ID) || v.HostState(h.ID) == catalog.HostLost
		if h.ID == c.roster.Self() || gone || c.o.Peers.CommandLevel(h.ID) >= level {
			continue
		}
		_, reported := c.o.Peers.FormatLevel(h.ID)
		return h.ID, !reported && c.roster.Uptime() < registrationWait
	}
	return 0, false
}
