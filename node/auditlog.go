package node

import (
	"context"
	"errors"
	"fmt"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/node/api"
	"github.com/tierq/tierq/node/doctor"
	"github.com/tierq/tierq/node/internal/auditlog"
	"github.com/tierq/tierq/node/internal/fleet"
	"github.com/tierq/tierq/node/internal/route"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/code"
)

// TrailConfig names the queue in which the host records admin acts (docs/operate/security.md). Without a queue the
// acts are only logged. Per process, so give all full hosts the same.
type TrailConfig struct {
	Tenant string `yaml:"tenant"`
	Queue  string `yaml:"queue"`
	// Required refuses an act whose intent cannot be stored, except to the token of Auth.OperatorTokenFile.
	Required bool `yaml:"required"`
	// Create makes the tenant and the queue whenever they are missing. The queue keeps 365 days, and at most 4 GiB.
	Create bool `yaml:"create,omitempty"`
}

func (c *Config) trailProblems() (problems []error) {
	t := c.Trail
	if t == (TrailConfig{}) {
		return nil
	}
	if err := checkTenantKey(t.Tenant); err != nil {
		problems = append(problems, fmt.Errorf("trail.%w", err))
	}
	if !catalog.ValidName(t.Queue) {
		problems = append(problems,
			fmt.Errorf("trail.queue: %.80q is not a queue's name: %s", t.Queue, code.InvalidName.Info().Text))
	}
	if t.Required && c.Self().Role == RoleFull && (!c.needsTokens() || c.Auth.OperatorTokenFile == "") {
		problems = append(problems, errors.New("trail.required: set auth.required and auth.operator_token_file, or "+
			"nobody could create or repair the audit log's queue"))
	}
	return problems
}

func (t TrailConfig) auditLog() fleet.AuditLog {
	return fleet.AuditLog{Tenant: t.Tenant, Queue: t.Queue}
}

// proto returns nil without a queue.
func (t TrailConfig) proto() *tierqv1.Trail {
	if t.Queue == "" {
		return nil
	}
	return &tierqv1.Trail{Tenant: t.Tenant, Queue: t.Queue, Required: t.Required, Create: t.Create}
}

func (n *Node) newTrail() *auditlog.Recorder {
	t := n.cfg.Trail
	o := auditlog.Options{
		Host: n.id, Tenant: t.Tenant, Queue: t.Queue, Required: t.Required, Logger: n.log, Registerer: n.registry,
	}
	if t.Create {
		o.Create = func(ctx context.Context) error { return t.auditLog().Create(ctx, n.member, n) }
		o.AwaitFleet = n.member.AwaitFounders
	}
	return auditlog.New(o)
}

// trailWarnings takes nil for a witness.
func trailWarnings(r *auditlog.Recorder) []*tierqv1.HostWarning {
	if r == nil {
		return nil
	}
	if why := r.Stalled(); why != "" {
		return []*tierqv1.HostWarning{newWarning(doctor.WarningAuditLog, why)}
	}
	return nil
}

func publishBy(public *api.Server) auditlog.Publish {
	return func(ctx context.Context, m *tierqv1.PublishRequest) (*tierqv1.PublishResponse, error) {
		return route.Call(ctx, public.Services().Queues.Publish, m)
	}
}
