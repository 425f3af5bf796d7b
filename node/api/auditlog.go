package api

import (
	"cmp"
	"context"
	"net/http"
	"path"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"

	"github.com/tierq/tierq/node/internal/apierror"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/api/tierq/v1/tierqv1connect"
	"github.com/tierq/tierq/queue/code"
)

// Trail is the audit log, which records admin operations. It takes the caller from the Rights of ctx, and the tenant
// from the Subject of ctx.
type Trail interface {
	// Begin records an intent. After an error the act must not be done. Otherwise the caller must call end once.
	Begin(ctx context.Context, call, queue string, request map[string]any) (end func(Outcome), _ error)
	// Refused records a caller that lacks a valid token or a right. It never waits.
	Refused(ctx context.Context, call, queue string, c code.Code)
}

// Outcome is how an admin act has ended.
type Outcome struct {
	Code   string
	Effect code.Effect
	Result map[string]any
}

// OutcomeOf returns the outcome of an act that has returned err, which may be nil.
func OutcomeOf(err error) Outcome {
	if err == nil {
		return Outcome{Code: code.OK.String(), Effect: code.EffectDone}
	}
	e := apierror.Of(err)
	return Outcome{Code: e.Code.String(), Effect: e.Effect}
}

// onlyReads holds the calls of admins and operators that change nothing. The trail records all others.
var onlyReads = map[string]bool{
	tierqv1connect.AccessServiceListTenantsProcedure:     true,
	tierqv1connect.AccessServiceListTokensProcedure:      true,
	tierqv1connect.BackupServiceHoldLettersProcedure:     true, // part of a save
	tierqv1connect.CheckServiceAwaitCheckProcedure:       true,
	tierqv1connect.CheckServiceCheckStatusProcedure:      true,
	tierqv1connect.CheckServiceListCatchUpsProcedure:     true,
	tierqv1connect.CheckServiceShardDiffProcedure:        true,
	tierqv1connect.FleetServiceListEventsProcedure:       true,
	tierqv1connect.FleetServiceListHostsProcedure:        true,
	tierqv1connect.PreviewServicePreviewProcedure:        true,
	tierqv1connect.SnapshotServiceRestoreStatusProcedure: true,
	tierqv1connect.SnapshotServiceSaveShardProcedure:     true,
	tierqv1connect.SnapshotServiceSnapshotQueueProcedure: true,
	tierqv1connect.StatusServiceShardDigestProcedure:     true,

	tierqv1connect.MessageMoveServiceCountMessageMoveProcedure: true,
}

// isAct reports whether a procedure needs an admin or an operator, and may change something. A cancel counts too,
// because it removes a message as a bulk action does.
func isAct(procedure string) bool {
	return needed[procedure]&(RoleProduce|RoleConsume) == 0 && !onlyReads[procedure] ||
		procedure == tierqv1connect.JobServiceCancelJobProcedure
}

// onlyAsks reports whether a request of an act is a dry run, or a look at the act's progress.
func onlyAsks(m proto.Message) bool {
	switch m := m.(type) {
	case interface{ GetDryRun() bool }:
		return m.GetDryRun()
	case interface{ GetChange() *tierqv1.LayoutChange }:
		c := m.GetChange()
		return c.GetDryRun() || c.GetReplicas() == 0 && !c.GetCancel()
	}
	return false
}

// serveRecorded serves a call, and an admin act between its two records.
func (s *Server) serveRecorded(ctx context.Context, req connect.AnyRequest,
	next connect.UnaryFunc) (connect.AnyResponse, error) {
	m, procedure := req.Any().(proto.Message), RightsOf(ctx).procedure
	if s.trail == nil || !isAct(procedure) || onlyAsks(m) {
		resp, err := next(ctx, req)
		if code.Is(err, code.NotPermitted) { // for a second queue, which the handler has looked up
			s.recordDenied(ctx, m)
		}
		return resp, err
	}
	tenant, name := subjectOf(ctx, s.owners, cmp.Or(TenantOf(ctx), defaultTenant), m)
	filed := WithSubject(ctx, Subject{Tenant: tenant, Act: true})
	end, err := s.trail.Begin(filed, path.Base(procedure), name, outline(m.ProtoReflect()))
	if err != nil {
		return nil, err
	}
	resp, err := next(ctx, req)
	outcome := OutcomeOf(err)
	if err == nil {
		outcome.Result = numbersOf(resp.Any().(proto.Message).ProtoReflect())
	}
	end(outcome)
	return resp, err
}

// recordDenied records a request that the caller's grants do not cover.
func (s *Server) recordDenied(ctx context.Context, m proto.Message) {
	if s.trail != nil && isRecorded(ctx, code.NotPermitted) {
		tenant, name := subjectOf(ctx, s.owners, TenantOf(ctx), m)
		recordRefusal(ctx, s.trail, tenant, name, code.NotPermitted)
	}
}

// recordRefusal records a caller that the door has refused. It may read the request.
func (d Door) recordRefusal(ctx context.Context, w http.ResponseWriter, r *http.Request, c code.Code) {
	if d.Trail != nil && isRecorded(ctx, c) {
		tenant, name := d.refusedSubject(ctx, w, r)
		recordRefusal(ctx, d.Trail, tenant, name, c)
	}
}

// isRecorded leaves out the expiry of a worker's token, which is routine, and paths that are no calls.
func isRecorded(ctx context.Context, c code.Code) bool {
	procedure := RightsOf(ctx).procedure
	return c != code.Unavailable && (c != code.TokenExpired || isAct(procedure)) && methodOf(procedure) != nil
}

func recordRefusal(ctx context.Context, t Trail, tenant, queueName string, c code.Code) {
	procedure := RightsOf(ctx).procedure
	t.Refused(WithSubject(ctx, Subject{Tenant: tenant, Act: isAct(procedure)}), path.Base(procedure), queueName, c)
}
