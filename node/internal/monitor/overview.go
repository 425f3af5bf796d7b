package monitor

import (
	"cmp"
	"context"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/tierq/tierq/node/api"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

// maxMoves is the limit of OverviewResponse.moves.
const maxMoves = 100

// Overview implements api.Monitor.
func (m *Monitor) Overview(ctx context.Context, r *tierqv1.OverviewRequest) (*tierqv1.OverviewResponse, error) {
	sc, s, err := m.surveyFor(ctx, r.GetAllTenants())
	if err != nil {
		return nil, err
	}
	sc.onlyCold = r.GetOnlyCold()
	d, status := s.digest(sc), m.host.Status().Proto()
	out := &tierqv1.OverviewResponse{
		FleetId: status.FleetId, Host: status.Host, Version: status.Version, NowUnixMs: unixMs(time.Now()),
		Caller: callerOf(ctx), CatalogLeaderHost: catalogLeader(status), SurveyedUnixMs: unixMs(s.at),
		Queues: d.counts, Findings: d.findings, NextLoss: d.nextLoss, Cards: d.cards, Tenant: d.tenant,
		Trail: m.readableTrail(ctx),
	}
	for _, h := range status.Hosts {
		out.Hosts = append(out.Hosts, s.hostStats(h, sc))
	}
	if sc.operator && len(status.Hosts) == 0 { // The fleet has not formed, and this host's warnings may say why.
		out.Hosts = []*tierqv1.HostStats{{
			Host: &tierqv1.Host{Id: status.Host, Role: "full", Alive: true, Self: true}, Reported: true,
			Reading: m.host.reading(status),
		}}
	}
	if sc.operator {
		l := s.members()
		out.Moves, out.RepairAfterMs, out.Repairs = l.Moves[:min(len(l.Moves), maxMoves)], l.RepairAfterMs, l.Repairs
		out.NewReplicas, out.NewWitnesses, out.PartitionsChanging = l.NewReplicas, l.NewWitnesses, l.PartitionsChanging
		out.Backup = l.Backup
	}
	return out, nil
}

func unixMs(t time.Time) uint64 { return uint64(max(0, t.UnixMilli())) }

// catalogLeader does not name a leader whose host is silent or stalled.
func catalogLeader(status *tierqv1.FleetStatusResponse) uint64 {
	leads := func(h *tierqv1.Host) bool { return h.Id == status.CatalogLeaderHost && h.Works() }
	if slices.ContainsFunc(status.Hosts, leads) {
		return status.CatalogLeaderHost
	}
	return 0
}

func callerOf(ctx context.Context) *tierqv1.Caller {
	rights := api.RightsOf(ctx)
	c := &tierqv1.Caller{
		Tenant: tenantOf(ctx), TokenRequired: rights.ByToken, Grants: rights.Grants.List(),
		ExpiresUnixMs: unixMs(rights.Expires), Name: cmp.Or(rights.Identity.TokenName, rights.Identity.Subject),
	}
	for i, name := range []string{"produce", "consume", "admin", "operator"} {
		if rights.Has(api.RoleProduce << i) {
			c.Roles = append(c.Roles, name)
		}
	}
	return c
}

// hostStats describes a host, which may have fallen silent or come back since the survey.
func (s *survey) hostStats(h *tierqv1.Host, sc scope) *tierqv1.HostStats {
	r := s.reports[h.Id]
	out := &tierqv1.HostStats{Host: h, Reported: h.Alive && r.Report != nil}
	if h.Alive && !out.Reported {
		out.Unreported = cmp.Or(r.missing, "the host has only just been heard of")
	}
	if !sc.operator {
		return out
	}
	if out.Reported {
		out.Reading = r.Reading
	}
	for _, member := range s.members().Hosts {
		if member.Id == h.Id {
			out.Member = proto.CloneOf(member)
			out.Member.Alive, out.Member.Health, out.Member.HealthCause = h.Alive, h.Health, h.HealthCause
		}
	}
	return out
}
