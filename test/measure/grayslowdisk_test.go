//go:build linux

package measure

import (
	"flag"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/test/internal/account"
	"github.com/tierq/tierq/test/internal/rig"
)

var graySlowFlag = flag.Duration("gray-slow", 0,
	"how long a disk is slow before TestGraySlowDisk measures; the test does not run without it")

// The slow disk is frozen for slowWrite, and thawed just long enough for the writes that wait.
const (
	slowWrite = 300 * time.Millisecond
	slowThaw  = 5 * time.Millisecond
)

// TestGraySlowDisk measures the Go client's publishes before and while writes to the leader's disk wait for 300 ms.
func TestGraySlowDisk(t *testing.T) {
	rig.NeedsProcesses(t)
	if *graySlowFlag <= 0 {
		t.Skip("takes minutes: ask for it with -gray-slow=30s")
	}
	strict := &tierqv1.QueueOptions{Durability: tierqv1.Durability_DURABILITY_STRICT}
	for _, full := range []int{3, 2} {
		t.Run(fmt.Sprint(full, " full available"), func(t *testing.T) { measureSlowDisk(t, full, "available", nil) })
		t.Run(fmt.Sprint(full, " full strict"), func(t *testing.T) { measureSlowDisk(t, full, "strict", strict) })
	}
}

func measureSlowDisk(t *testing.T, full int, durability string, o *tierqv1.QueueOptions) {
	f := rig.LayFleet(t, full, 3-full)
	disks := map[*rig.Host]*rig.Disk{}
	for _, h := range f.Hosts { // All disks are alike, or a move of the leader alone would change the median.
		disks[h] = h.MountDisk()
	}
	f.StartAll()
	s := newSampler(f, o)
	s.awaitSuccess("the first publish succeeds")
	usual := s.sample(*graySlowFlag / 3)
	slow, refusedBefore := f.LeaderHost("q"), refusalsByCode(f)
	end := disks[slow].Slow(slowWrite, slowThaw)
	early := s.sample(*graySlowFlag)
	late := s.sample(*graySlowFlag / 2)
	leader, refused := f.LeaderHost("q"), refusalsByCode(f)
	end()
	for name, n := range refusedBefore {
		if refused[name] -= n; refused[name] == 0 {
			delete(refused, name)
		}
	}

	what := fmt.Sprintf("slow disk, %s, %s", layoutOf(f), durability)
	account.Measured(t, "%s: before: %v", what, usual)
	account.Measured(t, "%s: in the first %v: %v", what, *graySlowFlag, early)
	account.Measured(t, "%s: after that: %v", what, late)
	account.Measured(t, "%s: ratio of the medians %s (target 2 with 3 full); host %d is slow, host %d leads", what,
		late.ratioTo(usual), slow.ID, leader.ID)
	account.Measured(t, "%s: the hosts' refusals, with those that the client has repeated: %v", what, refused)
	s.awaitSuccess("publishes succeed when the disk is fast again")
	s.requireStored()
}

// refusalsByCode adds up tierq_refusals_total of the full hosts.
func refusalsByCode(f *rig.Fleet) map[string]int {
	sums := map[string]int{}
	for _, h := range f.Full() {
		page, err := h.Get("/metrics")
		require.NoError(f.T, err)
		for line := range strings.Lines(string(page)) {
			var name string
			var n float64
			if _, err := fmt.Sscanf(line, "tierq_refusals_total{code=%q} %g", &name, &n); err == nil {
				sums[name] += int(n)
			}
		}
	}
	return sums
}
