package catchup

import (
	"slices"
	"sync"
	"time"

	"github.com/tierq/tierq/host/internal/storage"
	"github.com/tierq/tierq/host/peer"
)

// jobStatus is the progress of one job, as the other hosts and operators see it. Safe for concurrent use.
type jobStatus struct {
	mu     sync.Mutex
	report peer.FetchReport
	// The rate is taken between samples that lie a second or more apart.
	sampledAt    time.Time
	sampledBytes uint64
}

func (s *jobStatus) get() peer.FetchReport {
	s.mu.Lock()
	defer s.mu.Unlock()
	if passed, bytes := time.Since(s.sampledAt), s.report.FetchedBytes; passed >= time.Second {
		s.report.BytesPerSecond = uint64(float64(bytes-min(bytes, s.sampledBytes)) / passed.Seconds())
		s.sampledAt, s.sampledBytes = time.Now(), bytes
	}
	return s.report
}

// enter sets the phase and its reason, and reports whether either has changed.
func (s *jobStatus) enter(phase, reason string) bool {
	reason = storage.CleanReason(reason)
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.report.Phase == phase && s.report.Reason == reason {
		return false
	}
	s.report.Phase, s.report.Reason = phase, reason
	s.report.Steps++
	return true
}

func (s *jobStatus) progress(p peer.FetchProgress) {
	p.Sources = slices.Clone(p.Sources)
	for i := range p.Sources { // A report with invalid UTF-8 could not be sent.
		p.Sources[i].LeftOut = storage.CleanReason(p.Sources[i].LeftOut)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.report.FetchProgress = p
}

func (s *jobStatus) setSteps(steps uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.report.Steps = steps
}
