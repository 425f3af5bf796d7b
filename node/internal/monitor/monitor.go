// Package monitor answers tierq.v1.MonitorService: the figures of a whole fleet, at a cost that hardly grows with the
// number of callers.
//
// Each host makes a report from its own state. A full host gathers the reports of the hosts that are alive, and merges
// them with its copy of the catalog into a survey. Nothing here takes a read barrier or proposes, so the answers need
// no quorum and wake no replica. Only DeadReasons reads as other calls do.
//
// While partitions go cold, reports and surveys cover the queues that are in use. A shelf has the others.
//
// Reports and surveys are shared among callers, and never change once they are made.
package monitor

import (
	"context"
	"net/http"
	"sync"

	"github.com/tierq/tierq/host"
	"github.com/tierq/tierq/node/api"
	"github.com/tierq/tierq/node/internal/fleet"
	"github.com/tierq/tierq/node/internal/history"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

// Host is what a Monitor reads of its host.
type Host struct {
	ID      uint64
	Raft    *host.RaftHost
	Member  *fleet.Member
	Leaders *fleet.Leaders
	Quotas  *fleet.Quotas
	Growths *fleet.Growths
	News    *News
	Trail   *tierqv1.Trail // nil: none
	// Status returns what FleetStatus tells.
	Status func() api.Fleet
	// Warnings returns HostReading.warnings.
	Warnings func() []*tierqv1.HostWarning
	// Checks returns a StatusFunc for one report or survey, and Troubled is swarm.Auditor.Troubled. Both are nil on a
	// witness host.
	Checks   func() StatusFunc
	Troubled func(shard uint64) bool
}

// StatusFunc answers as api.Checks.Status does. Without the history of this host's replica it never waits.
type StatusFunc func(shard uint64, withHistory bool) *tierqv1.CheckStatusResponse

// Monitor is one host's part in the surveys. It implements api.Monitor, and is safe for concurrent use.
type Monitor struct {
	host     *Host
	reporter *reporter
	surveyor *surveyor
	history  *history.Store // nil: no sampler runs

	ctx     context.Context // ends with Close
	stop    context.CancelFunc
	sampler sync.WaitGroup
}

var _ api.Monitor = (*Monitor)(nil)

// New returns a Monitor that works only when it is asked. Call Close before the Raft host closes.
func New(h Host) *Monitor {
	m := &Monitor{host: &h}
	m.ctx, m.stop = context.WithCancel(context.Background())
	m.reporter = newReporter(m.ctx, &h)
	m.surveyor = newSurveyor(m.ctx, &h, m.reporter)
	return m
}

// PeerService returns the path and the handler by which other hosts ask for this host's reports.
func (m *Monitor) PeerService() (string, http.Handler) { return m.reporter.service() }

// Close ends the sampler, and waits for the reports and surveys under way. Later calls are refused. Close may be called
// twice.
func (m *Monitor) Close() {
	m.stop()
	m.sampler.Wait()
	m.surveyor.flights.wait()
	m.surveyor.stocker.working.Wait()
	m.reporter.flights.wait()
}
