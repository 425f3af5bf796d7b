package api

import (
	"net/http"
	"strings"

	"connectrpc.com/connect"

	"github.com/tierq/tierq/internal/advice"
	"github.com/tierq/tierq/node/internal/plainhttp"
	"github.com/tierq/tierq/node/internal/reflection"
	"github.com/tierq/tierq/queue/api/tierq/v1/tierqv1connect"
	"github.com/tierq/tierq/queue/code"
)

// Role is what a caller may do; a set of bits, of which admin includes produce and consume, and operator everything.
type Role uint8

const (
	RoleProduce  Role = 1
	RoleConsume  Role = 2
	RoleAdmin    Role = 4
	RoleOperator Role = 8
	// RoleBackup makes the savingCalls, in any tenant.
	RoleBackup Role = 32
)

// Caller is the bearer of a token.
type Caller struct {
	Tenant string
	Roles  Role
}

// cancelRoles are needed together to cancel a job. With produce alone, a publisher could remove the jobs of others,
// whose ids are easy to guess. With consume alone, any worker could purge dead letters and delayed jobs.
const cancelRoles = RoleProduce | RoleConsume

// needed says which of the roles each call takes; any of them will do. A call that is not here takes an operator.
var needed = map[string]Role{
	tierqv1connect.QueueServicePublishProcedure:        RoleProduce,
	tierqv1connect.StreamServicePublishStreamProcedure: RoleProduce,
	tierqv1connect.AdminServiceLookupPublishProcedure:  RoleProduce,

	tierqv1connect.QueueServiceListQueuesProcedure:    RoleProduce | RoleConsume,
	tierqv1connect.QueueServiceDescribeQueueProcedure: RoleProduce | RoleConsume,
	tierqv1connect.QueueServiceLocateQueueProcedure:   RoleProduce | RoleConsume,
	tierqv1connect.StatusServiceFleetStatusProcedure:  RoleProduce | RoleConsume,

	tierqv1connect.MonitorServiceOverviewProcedure:        RoleProduce | RoleConsume,
	tierqv1connect.MonitorServiceListQueueStatsProcedure:  RoleProduce | RoleConsume,
	tierqv1connect.MonitorServiceGetQueueStatsProcedure:   RoleProduce | RoleConsume,
	tierqv1connect.MonitorServiceGetHistoryProcedure:      RoleProduce | RoleConsume,
	tierqv1connect.MonitorServiceListDeadReasonsProcedure: RoleConsume,
	tierqv1connect.MonitorServiceGetSQSMessageIDProcedure: RoleConsume,

	reflection.V1:      RoleProduce | RoleConsume,
	reflection.V1Alpha: RoleProduce | RoleConsume,

	tierqv1connect.StreamServiceConsumeProcedure:        RoleConsume,
	tierqv1connect.GroupServiceReceiveProcedure:         RoleConsume,
	tierqv1connect.GroupServiceAckProcedure:             RoleConsume,
	tierqv1connect.GroupServiceNackProcedure:            RoleConsume,
	tierqv1connect.GroupServiceReleaseProcedure:         RoleConsume,
	tierqv1connect.GroupServiceRejectProcedure:          RoleConsume,
	tierqv1connect.GroupServiceExtendProcedure:          RoleConsume,
	tierqv1connect.GroupServiceClaimIdleProcedure:       RoleConsume,
	tierqv1connect.GroupServiceListGroupsProcedure:      RoleConsume,
	tierqv1connect.GroupServiceListDeadLettersProcedure: RoleConsume,
	tierqv1connect.AdminServiceListConsumersProcedure:   RoleConsume,
	tierqv1connect.AdminServiceExplainGroupProcedure:    RoleConsume,
	tierqv1connect.AdminServiceListGrowthsProcedure:     RoleProduce | RoleConsume,
	tierqv1connect.AdminServiceListDelayedProcedure:     RoleConsume,
	tierqv1connect.AdminServiceBrowseProcedure:          RoleConsume,

	tierqv1connect.MessageServiceFindMessagesProcedure:  RoleConsume,
	tierqv1connect.MessageServiceActOnMessagesProcedure: RoleAdmin,

	tierqv1connect.JobServiceGetJobProcedure:    RoleConsume,
	tierqv1connect.JobServiceCancelJobProcedure: cancelRoles, // It takes both.

	// A change also takes the role of the call that it amounts to.
	tierqv1connect.DeclareServiceEnsureQueueProcedure:    RoleProduce | RoleConsume,
	tierqv1connect.DeclareServiceEnsureGroupProcedure:    RoleConsume,
	tierqv1connect.DeclareServiceEnsureScheduleProcedure: RoleConsume,

	tierqv1connect.PreviewServicePreviewProcedure: RoleAdmin,

	tierqv1connect.HoldServiceListHoldsProcedure: RoleConsume,
	tierqv1connect.HoldServiceLiftHoldsProcedure: RoleAdmin,

	tierqv1connect.ScheduleServiceListSchedulesProcedure:  RoleConsume,
	tierqv1connect.ScheduleServicePutScheduleProcedure:    RoleAdmin,
	tierqv1connect.ScheduleServiceDeleteScheduleProcedure: RoleAdmin,
	tierqv1connect.ScheduleServicePauseScheduleProcedure:  RoleAdmin,
	tierqv1connect.ScheduleServiceResumeScheduleProcedure: RoleAdmin,
	tierqv1connect.ScheduleServiceRunScheduleProcedure:    RoleAdmin,

	tierqv1connect.RedriveServiceListRedrivesProcedure:      RoleConsume,
	tierqv1connect.RedriveServiceListMovedLettersProcedure:  RoleConsume,
	tierqv1connect.RedriveServiceStartRedriveProcedure:      RoleAdmin,
	tierqv1connect.RedriveServiceCancelRedriveProcedure:     RoleAdmin,
	tierqv1connect.RedriveServicePurgeMovedLettersProcedure: RoleAdmin,

	tierqv1connect.MessageMoveServiceListMessageMovesProcedure:  RoleConsume,
	tierqv1connect.MessageMoveServiceCountMessageMoveProcedure:  RoleAdmin,
	tierqv1connect.MessageMoveServiceStartMessageMoveProcedure:  RoleAdmin,
	tierqv1connect.MessageMoveServiceCancelMessageMoveProcedure: RoleAdmin,

	tierqv1connect.QueueServiceCreateQueueProcedure:        RoleAdmin,
	tierqv1connect.QueueServiceDeleteQueueProcedure:        RoleAdmin,
	tierqv1connect.GroupServiceCreateGroupProcedure:        RoleAdmin,
	tierqv1connect.GroupServiceDeleteGroupProcedure:        RoleAdmin,
	tierqv1connect.GroupServiceResetGroupProcedure:         RoleAdmin,
	tierqv1connect.GroupServiceMoveGroupProcedure:          RoleAdmin,
	tierqv1connect.GroupServiceRedriveDeadLettersProcedure: RoleAdmin,
	tierqv1connect.GroupServicePurgeDeadLettersProcedure:   RoleAdmin,
	tierqv1connect.AdminServicePurgeQueueProcedure:         RoleAdmin,
	tierqv1connect.AdminServiceConfigureQueueProcedure:     RoleAdmin,
	tierqv1connect.AdminServiceGrowQueueProcedure:          RoleAdmin,
	tierqv1connect.LayoutServiceChangeLayoutProcedure:      RoleAdmin,
	tierqv1connect.AdminServicePauseQueueProcedure:         RoleAdmin,
	tierqv1connect.AdminServiceResumeQueueProcedure:        RoleAdmin,
	tierqv1connect.AdminServiceConfigureGroupProcedure:     RoleAdmin,
	tierqv1connect.AdminServicePauseGroupProcedure:         RoleAdmin,
	tierqv1connect.AdminServiceResumeGroupProcedure:        RoleAdmin,
	tierqv1connect.AdminServiceCancelDelayedProcedure:      RoleAdmin,
	tierqv1connect.AdminServiceRescheduleDelayedProcedure:  RoleAdmin,
	tierqv1connect.StatusServiceShardDigestProcedure:       RoleAdmin,
	tierqv1connect.CheckServiceCheckStatusProcedure:        RoleAdmin,
	tierqv1connect.CheckServiceShardDiffProcedure:          RoleAdmin,
}

// savingCalls are all that a backup needs. RoleBackup suffices for them, beside the role that they otherwise take.
var savingCalls = map[string]bool{
	tierqv1connect.StatusServiceFleetStatusProcedure:     true,
	tierqv1connect.AccessServiceListTenantsProcedure:     true,
	tierqv1connect.AccessServiceListTokensProcedure:      true,
	tierqv1connect.QueueServiceListQueuesProcedure:       true,
	tierqv1connect.SnapshotServiceSnapshotQueueProcedure: true,
	tierqv1connect.SnapshotServiceSaveShardProcedure:     true,
	tierqv1connect.BackupServiceHoldLettersProcedure:     true,
	tierqv1connect.BackupServiceRecordBackupProcedure:    true,
}

var roleNames = map[Role]string{
	RoleProduce: "produce", RoleConsume: "consume", RoleProduce | RoleConsume: "produce or consume", RoleAdmin: "admin",
}

// neededBy returns the role that a call takes, and its name.
func neededBy(procedure string) (Role, string) {
	if procedure == tierqv1connect.JobServiceCancelJobProcedure {
		return cancelRoles, "produce and consume"
	}
	if r := needed[procedure]; r != 0 {
		return r, roleNames[r]
	}
	return RoleOperator, "operator"
}

// roleFor names a role that suffices for a call.
func roleFor(r *http.Request) string {
	_, name := neededBy(r.URL.Path)
	return strings.Replace(strings.TrimPrefix(name, "produce or "), " and ", ",", 1)
}

// suffice reports whether a caller's roles are enough for a call that takes role.
func suffice(roles, role Role, procedure string) bool {
	if procedure == tierqv1connect.JobServiceCancelJobProcedure {
		return roles&role == role
	}
	return roles&role != 0
}

func lacksRole(name string) *code.Error {
	return code.New(code.NotPermitted, "the token lacks the role for this: %s", name)
}

// Bearers finds who bears a token. The text is whatever a caller sent; it must not be logged.
type Bearers func(token string) (Caller, bool)

// Authorize lets pass to next what the bearer of the call's token may do, as a call of the bearer's tenant. An operator names another
// tenant with the header Tierq-Tenant. Nothing of a request is read before that.
func Authorize(bearers Bearers, onRefusal func(code.Code), next http.Handler) http.Handler {
	return Door{Bearers: bearers, OnRefusal: onRefusal}.authorized(next)
}

func (d Door) authorized(next http.Handler) http.Handler {
	errs := connect.NewErrorWriter()
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		caller, refused := d.authorize(r)
		ctx := WithTenant(WithRights(r.Context(), caller.Rights(r)), caller.Tenant)
		if refused != nil {
			d.OnRefusal(refused.Code)
			d.recordRefusal(ctx, w, r, refused.Code)
			if errs.IsSupported(r) || plainhttp.Owns(r) {
				Refuse(w, r, refused)
				return
			}
			status := http.StatusUnauthorized
			if refused.Code == code.NotPermitted {
				status = http.StatusForbidden
			}
			http.Error(w, refused.Error(), status)
			return
		}
		next.ServeHTTP(w, r.WithContext(ctx))
	})
}

func bearerToken(r *http.Request) (string, bool) {
	scheme, token, ok := strings.Cut(r.Header.Get("Authorization"), " ")
	return token, ok && strings.EqualFold(scheme, "Bearer")
}

// authorize returns as much of the caller as is known, also beside a refusal.
func (d Door) authorize(r *http.Request) (Bearer, *code.Error) {
	if _, ok := bearerToken(r); !ok {
		return Bearer{}, code.New(code.NotAuthenticated, "this fleet requires a token: send it as `Authorization: "+
			"Bearer TOKEN`, or give it to tierq with --token-file or TIERQ_TOKEN")
	}
	caller, refused := d.identify(r.Context(), r, func() *code.Error {
		return code.New(code.AuthFailed, "the token is unknown or was revoked: an operator makes another "+
			"one with %s", advice.NewToken("TENANT", roleFor(r)))
	})
	if refused != nil {
		return caller, refused
	}
	role, name := neededBy(r.URL.Path)
	if caller.Roles&RoleAdmin != 0 {
		caller.Roles |= RoleProduce | RoleConsume
	}
	fleetWide := caller.Roles&RoleOperator != 0 || caller.Roles&RoleBackup != 0 && savingCalls[r.URL.Path]
	if !suffice(caller.Roles, role, r.URL.Path) && !fleetWide {
		return caller, lacksRole(name)
	}
	if tenant := r.Header.Get(tenantHeader); tenant != "" && tenant != caller.Tenant {
		if !fleetWide {
			return caller, code.New(code.NotPermitted, "the token is for another tenant: only an operator's token "+
				"may name a tenant")
		}
		caller.Tenant = tenant
	}
	return caller, nil
}
