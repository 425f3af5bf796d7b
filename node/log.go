package node

import (
	"os"

	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"

	"github.com/tierq/tierq/internal/logbuffer"
	"github.com/tierq/tierq/internal/systemd"
	"github.com/tierq/tierq/node/internal/auditlog"
)

// NewLogger logs as JSON lines to stderr from a level on. A stderr that is slow or blocked delays a caller by 100 ms at
// most: lines then wait in a bounded buffer, and are dropped and counted beyond it
// (docs/reference/monitoring.md#the-log). Call Sync before the process ends; it waits for those lines for 2 s at most.
// If stderr is systemd's journal, each line gets the priority of its level.
func NewLogger(level string) (*zap.Logger, error) {
	l, err := zapcore.ParseLevel(level)
	if err != nil {
		return nil, err
	}
	return logbuffer.NewLogger(systemd.Priorities(os.Stderr, os.Stderr), l, auditlog.Event), nil
}

var (
	descLogDropped = prometheus.NewDesc("tierq_log_dropped_lines_total",
		"Log lines that were lost because stderr was blocked or failed, by kind: trail (audit records), error or "+
			"other.", []string{"kind"}, nil)
	descLogWaiting = prometheus.NewDesc("tierq_log_waiting_lines",
		"Log lines that wait in memory for stderr, by the same kinds. They are lost if the process ends first.",
		[]string{"kind"}, nil)
)

// logCollector exposes the buffer of a logger of NewLogger. Any other logger has no series.
func logCollector(log *zap.Logger) prometheus.CollectorFunc {
	buffer := logbuffer.Of(log)
	return func(ch chan<- prometheus.Metric) {
		if buffer == nil {
			return
		}
		waiting, dropped := buffer.Stats()
		for i := range dropped {
			kind := logbuffer.Kind(i).String()
			ch <- prometheus.MustNewConstMetric(descLogDropped, prometheus.CounterValue, float64(dropped[i]), kind)
			ch <- prometheus.MustNewConstMetric(descLogWaiting, prometheus.GaugeValue, float64(waiting[i]), kind)
		}
	}
}
