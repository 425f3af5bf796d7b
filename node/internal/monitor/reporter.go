package monitor

import (
	"context"
	"math"
	"net/http"
	"slices"
	"sync/atomic"
	"time"

	"connectrpc.com/connect"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/host/peer"
	"github.com/tierq/tierq/node/internal/monitor/surveyv1"
	"github.com/tierq/tierq/node/internal/monitor/surveyv1/surveyv1connect"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/code"
)

const (
	// maxQuarantined is the limit of HostReading.quarantined.
	maxQuarantined = 100
	// reportReuse is the share of a survey's reuse for which a host hands out the same report.
	reportReuse = 4
	// maxRequestShards and maxRequestBytes bound a ReportRequest.
	maxRequestShards = 500
	maxRequestBytes  = 8 << 10
)

// reporter makes this host's reports.
type reporter struct {
	host    *Host
	flights flights[*ownReport]
	last    atomic.Pointer[ownReport] // on all queues
	// replicas belongs to the one flight for all queues.
	replicas map[uint64]*replicaCache
}

type ownReport struct {
	*surveyv1.Report
	stamp stamp
	at    time.Time
}

func newReporter(ctx context.Context, h *Host) *reporter {
	return &reporter{host: h, flights: flights[*ownReport]{ctx: ctx}}
}

func (r *reporter) service() (string, http.Handler) {
	return surveyv1connect.NewSurveyServiceHandler(r,
		connect.WithCompressMinBytes(math.MaxInt), connect.WithReadMaxBytes(maxRequestBytes))
}

// Report implements surveyv1connect.SurveyServiceHandler.
func (r *reporter) Report(ctx context.Context,
	req *connect.Request[surveyv1.ReportRequest]) (*connect.Response[surveyv1.ReportResponse], error) {
	var own *ownReport
	var err error
	if shards := req.Msg.GetShards(); len(shards) > 0 {
		own, err = r.onShards(ctx, shards)
	} else {
		own, err = r.report(ctx, req.Msg.GetQueueId())
	}
	if err != nil {
		return nil, peer.ToConnect(err)
	}
	age := uint64(time.Since(own.at).Milliseconds())
	return connect.NewResponse(&surveyv1.ReportResponse{Report: own.Report, AgeMs: age}), nil
}

// report returns a fresh report on one queue, or a recent report on all.
func (r *reporter) report(ctx context.Context, queue uint64) (*ownReport, error) {
	if queue != allQueues {
		return r.flights.fresh(ctx, queue, 0, nil, func() *ownReport { return r.onQueue(queue) })
	}
	now := r.host.stamp()
	recent := func(own *ownReport) bool {
		return own != nil && own.stamp == now && time.Since(own.at) < reuseFor(len(own.Replicas))/reportReuse
	}
	if own := r.last.Load(); recent(own) {
		return own, nil
	}
	return r.flights.fresh(ctx, allQueues, 0, recent, r.onAll)
}

func (r *reporter) onAll() *ownReport {
	h := r.host
	own := &ownReport{stamp: h.stamp(), at: time.Now()}
	v, status := own.stamp.view, h.Status().Proto()
	own.Report = &surveyv1.Report{Reading: h.reading(status)}
	if h.Checks != nil {
		own.OpenFiles, own.Growths = status.OpenFiles, h.growths(v)
		own.Replicas, r.replicas = h.replicas(h.activeHere(v), r.replicas, brief)
		own.Waiting = h.waiting(h.Member.Waiting())
		own.Reading.Quarantined = quarantined(v, own.Replicas)
		own.Tenants = h.tenants(v)
	}
	r.last.Store(own)
	return own
}

func (r *reporter) onQueue(id uint64) *ownReport {
	h, v := r.host, r.host.Raft.Catalog()
	own := &ownReport{at: time.Now(), Report: &surveyv1.Report{Reading: h.reading(h.Status().Proto())}}
	if q, ok := v.QueueByID(id); ok && h.Checks != nil {
		own.Growths = h.growths(v)
		own.Replicas, _ = h.replicas(q.Shards, nil, detailed)
		own.Waiting = h.waiting(q.Shards)
	}
	return own
}

// onShards returns a fresh report on some shards. It leaves out those for which its time is too short.
func (r *reporter) onShards(ctx context.Context, shards []uint64) (*ownReport, error) {
	if len(shards) > maxRequestShards {
		return nil, code.New(code.InvalidArgument, "shards: %d, ask for at most %d", len(shards), maxRequestShards)
	}
	done, err := r.flights.fly(allQueues, 0, func() *ownReport {
		own := &ownReport{at: time.Now(), Report: &surveyv1.Report{}}
		for some := range slices.Chunk(shards, 20) {
			if r.host.Checks == nil || ctx.Err() != nil || time.Since(own.at) > reportTimeout*3/4 {
				break
			}
			replicas, _ := r.host.replicas(some, nil, brief)
			own.Replicas = append(own.Replicas, replicas...)
		}
		return own
	})
	return done.result, err
}

// activeHere returns the shards with a replica on this host that are not cold on all hosts.
func (h *Host) activeHere(v *catalog.View) []uint64 {
	return slices.DeleteFunc(h.Member.Active(v), func(shard uint64) bool {
		p, _ := v.Placement(shard)
		_, here := p.OnHost(h.ID)
		return !here
	})
}

func (h *Host) reading(status *tierqv1.FleetStatusResponse) *tierqv1.HostReading {
	disk := h.Raft.DiskReading()
	r := &tierqv1.HostReading{
		Version: status.Version, UptimeMs: status.UptimeMs,
		DiskFreeBytes: disk.FreeBytes, DiskTotalBytes: disk.TotalBytes, DiskLow: disk.Low, Warnings: h.Warnings(),
	}
	if disk.SyncKnown {
		r.SyncUs = new(uint64(disk.SyncTime.Microseconds()))
	}
	return r
}

func (h *Host) growths(v *catalog.View) map[uint64]*tierqv1.Growth {
	out := map[uint64]*tierqv1.Growth{}
	for _, g := range v.Growths() {
		if q, ok := v.QueueByID(g.QueueID); ok {
			for _, growth := range h.Growths.In(v, q.Tenant, q.Name) {
				out[q.ID] = growth.Proto()
			}
		}
	}
	return out
}

func (h *Host) tenants(v *catalog.View) (out []*tierqv1.Tenant) {
	for _, t := range h.Quotas.TenantsHere(v) {
		out = append(out, t.Proto())
	}
	return out
}

func quarantined(v *catalog.View, replicas []*surveyv1.Replica) (out []*tierqv1.QuarantinedReplica) {
	for _, r := range replicas {
		if r.Standing.GetStanding() != "quarantined" || len(out) == maxQuarantined {
			continue
		}
		if q, ok := v.QueueOfShard(r.Shard); ok {
			out = append(out, &tierqv1.QuarantinedReplica{
				Tenant: q.Tenant, Queue: q.Name, Partition: uint32(slices.Index(v.AllShards(q), r.Shard)),
				Reason: r.Standing.Reason,
			})
		}
	}
	return out
}
