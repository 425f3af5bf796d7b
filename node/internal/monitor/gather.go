package monitor

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"connectrpc.com/connect"

	"github.com/tierq/tierq/host"
	"github.com/tierq/tierq/node/internal/monitor/surveyv1"
	"github.com/tierq/tierq/node/internal/monitor/surveyv1/surveyv1connect"
)

const (
	// reportTimeout bounds the wait for a host that is alive. A call waits for two surveys at most.
	reportTimeout = 700 * time.Millisecond
	// maxReportBytes bounds a report. A replica with one group takes about 100 bytes.
	maxReportBytes = 64 << 20
)

// report is a host's answer. Report is nil if there is none, and missing then says why.
type report struct {
	*surveyv1.Report
	missing string
	at      time.Time // when it was made, by this host's clock
	byShard map[uint64]*surveyv1.Replica
}

func newReport(r *surveyv1.Report, at time.Time) report {
	byShard := make(map[uint64]*surveyv1.Replica, len(r.GetReplicas()))
	for _, replica := range r.GetReplicas() {
		if len(replica.Live) != max(1, len(replica.Stored.GetGroups())) {
			replica = &surveyv1.Replica{Shard: replica.Shard, Standing: replica.Standing, LastRound: replica.LastRound}
		}
		byShard[replica.Shard] = replica
	}
	return report{Report: r, at: at, byShard: byShard}
}

// stalledHost is why a stalled host is not asked. Its replicas still claim to lead, and its report may hang.
const stalledHost = "the host is stalled, so its metrics are out of date"

func (h *Host) stalled(id uint64) bool { return h.Raft.Condition(id).State == host.Stalled }

// gather asks those of the hosts that are alive and not stalled, side by side.
func (s *surveyor) gather(hosts []uint64, queue uint64) map[uint64]report {
	ctx, cancel := context.WithTimeout(s.flights.ctx, reportTimeout)
	defer cancel()
	answers := make([]report, len(hosts))
	var asking sync.WaitGroup
	for i, id := range hosts {
		if s.host.stalled(id) {
			answers[i].missing = stalledHost
		} else if s.host.Raft.PeerCut(id) {
			answers[i].missing = "the host cannot be reached at its peer port"
		} else if s.host.Member.Alive(id) {
			asking.Go(func() { answers[i] = s.ask(ctx, id, queue) })
		}
	}
	asking.Wait()
	reports := make(map[uint64]report, len(hosts))
	for i, id := range hosts {
		reports[id] = answers[i]
	}
	return reports
}

func (s *surveyor) ask(ctx context.Context, id, queue uint64) report {
	if id == s.host.ID {
		own, err := s.reporter.report(ctx, queue)
		if err != nil {
			return report{missing: whyMissing(err)}
		}
		return newReport(own.Report, own.at)
	}
	return s.askPeer(ctx, id, &surveyv1.ReportRequest{QueueId: queue})
}

// askAbout gets a host's report on some shards.
func (s *surveyor) askAbout(ctx context.Context, id uint64, shards []uint64) report {
	if id != s.host.ID {
		return s.askPeer(ctx, id, &surveyv1.ReportRequest{Shards: shards})
	}
	own, err := s.reporter.onShards(ctx, shards)
	if err != nil {
		return report{missing: whyMissing(err)}
	}
	return newReport(own.Report, own.at)
}

func (s *surveyor) askPeer(ctx context.Context, id uint64, r *surveyv1.ReportRequest) report {
	client, base := s.host.Raft.Peers().Client(id)
	service := surveyv1connect.NewSurveyServiceClient(client, base, connect.WithReadMaxBytes(maxReportBytes))
	resp, err := service.Report(ctx, connect.NewRequest(r))
	if err != nil {
		return report{missing: whyMissing(err)}
	}
	return newReport(resp.Msg.Report, time.Now().Add(-time.Duration(resp.Msg.AgeMs)*time.Millisecond))
}

// whyMissing leaves the error's own text out, because every tenant reads the result and the text can name addresses.
func whyMissing(err error) string {
	switch c := connect.CodeOf(err); {
	case c == connect.CodeUnimplemented:
		return "the host runs an older version, which gives no reports: finish the upgrade"
	case c == connect.CodeDeadlineExceeded || errors.Is(err, context.DeadlineExceeded):
		return fmt.Sprintf("the host did not report within %d ms", reportTimeout.Milliseconds())
	case c == connect.CodeResourceExhausted:
		return fmt.Sprintf("the host's report is larger than %d MiB", maxReportBytes>>20)
	}
	return "the host could not be asked for its report"
}
