package node

import (
	"context"
	"fmt"
	"sync"

	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/zap"

	"github.com/tierq/tierq/host"
	"github.com/tierq/tierq/host/event"
	"github.com/tierq/tierq/node/doctor"
	"github.com/tierq/tierq/node/internal/memory"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

// processMemory is what Run knows of the memory of its process. It is zero in an embedded host.
type processMemory struct {
	limit memory.Limit
	gauge *memory.Gauge // nil without a limit
}

// manageMemory finds the limit, tunes the garbage collector to it, and watches the process until stop is called. opened
// returns the host once that is open.
func (c *Config) manageMemory(cools func() bool, opened func() *Node) (stop func()) {
	limit, role := memory.Find(c.MemoryBytes), c.Self().Role
	stopTuning, untouched := limitGarbage(c.Profile, role, limit, cools)
	if limit.Bytes == 0 {
		return stopTuning
	}
	var outside uint64
	if role != RoleWitness {
		outside = memory.PlanFor(limit).OutsideGo()
	}
	c.memory = processMemory{limit: limit, gauge: memory.NewGauge(limit)}
	state, process := c.memory, memory.Manage(c.memory.gauge, outside, untouched)
	ctx, cancel := context.WithCancel(context.Background())
	var watching sync.WaitGroup
	watching.Go(func() {
		process.Run(ctx, func() {
			if n := opened(); n != nil {
				state.logChange(n.log)
				n.raft.Peers().ReportSoon()
			}
		})
	})
	return func() {
		cancel()
		watching.Wait()
		stopTuning()
	}
}

func (m processMemory) logChange(log *zap.Logger) {
	fields := []zap.Field{
		event.Is("memory"), zap.Bool("low", m.gauge.IsLow()), zap.Uint64("used_bytes", m.gauge.Used()),
		zap.Stringer("limit", m.limit),
	}
	if m.gauge.IsLow() {
		log.Warn("the host is near its memory limit, and refuses new work: see RB-15 of the runbook", fields...)
	} else {
		log.Info("the host has memory for new work again", fields...)
	}
}

func (m processMemory) warnings() []*tierqv1.HostWarning {
	if !m.gauge.IsLow() {
		return nil
	}
	return []*tierqv1.HostWarning{newWarning(doctor.WarningMemoryLow,
		fmt.Sprintf("it uses %d MiB of its %v", m.gauge.Used()>>20, m.limit))}
}

func hostMemory(p memory.Plan, g *memory.Gauge) host.MemoryConfig {
	return host.MemoryConfig{
		MemTableBytes: p.MemTable, BlockCacheBytes: p.BlockCache, LogCacheBytes: p.LogCache, LogIndexBytes: p.LogIndex,
		ReplicationBytes: p.Replication, DedupFilterBytes: p.DedupFilters, StateWorkers: p.StateWorkers,
		IsLow: g.IsLow,
	}
}

var (
	memoryLimitDesc = prometheus.NewDesc("tierq_memory_limit_bytes",
		"The memory that the host sizes itself by. Missing if the host knows no limit.", nil, nil)
	memoryUsedDesc = prometheus.NewDesc("tierq_memory_used_bytes",
		"Memory that garbage collection cannot free. The host refuses new work above 70 % of its limit.", nil, nil)
	memoryLowDesc = prometheus.NewDesc("tierq_memory_low",
		"1 while the host is near its memory limit, and refuses new work.", nil, nil)
	memoryLowTimesDesc = prometheus.NewDesc("tierq_memory_low_total",
		"Times that the host has begun to refuse new work for lack of memory.", nil, nil)
	replicationBytesDesc = prometheus.NewDesc("tierq_replication_bytes",
		"Memory of the Raft entries that the host's followers have received and not applied.", nil, nil)
)

func memoryCollector(l memory.Limit, g *memory.Gauge, replicationBytes func() int) prometheus.Collector {
	return prometheus.CollectorFunc(func(out chan<- prometheus.Metric) {
		gauge := func(d *prometheus.Desc, v float64) {
			out <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, v)
		}
		gauge(replicationBytesDesc, float64(replicationBytes()))
		if l.Bytes != 0 {
			gauge(memoryLimitDesc, float64(l.Bytes))
		}
		if g == nil {
			return
		}
		low := 0.0
		if g.IsLow() {
			low = 1
		}
		gauge(memoryUsedDesc, float64(g.Used()))
		gauge(memoryLowDesc, low)
		out <- prometheus.MustNewConstMetric(memoryLowTimesDesc, prometheus.CounterValue, float64(g.Times()))
	})
}
