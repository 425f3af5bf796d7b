package moves

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/host/internal/fleetview"
)

// settleSilences is for how many silences the hosts that come back with a long silent host are waited for. A host that
// has not looked for that long begins its watch anew.
const settleSilences = 5

// Watch knows for how long each host has been silent to the whole fleet. Every host keeps a watch, because any host may
// lead the catalog next. Its fields are set once. Safe for concurrent use.
//
// All hosts use the longest RepairAfter that any host reports, so that the result does not depend on which host leads
// the catalog. No repair becomes due within settleSilences after a long-silent host returns, because hosts return one
// by one after a network partition.
type Watch struct {
	Roster *fleetview.Roster
	// After returns the silence after which a host's repair is due; 0: never.
	After func() time.Duration

	// The times are uptimes.
	mu      sync.Mutex
	heard   map[uint64]time.Duration // when some host last heard a host
	looked  time.Duration
	settled time.Duration // no repair becomes due before
}

// Look takes up the reports. It is called once in each silence.
func (w *Watch) Look() {
	now, after, settle := w.Roster.Uptime(), w.After(), settleSilences*w.Roster.Silence()
	others := w.Roster.Others()
	w.mu.Lock()
	defer w.mu.Unlock()
	// A host that was frozen or cut off knows nothing of that time.
	deaf := now-w.looked > settle || !slices.ContainsFunc(others, w.Roster.Reachable)
	heard := make(map[uint64]time.Duration, len(others))
	for _, id := range others {
		last, known := w.heard[id]
		if heard[id] = max(last, now-w.Roster.Absent(id)); deaf || !known {
			heard[id] = now
		}
		if known && heard[id]-last >= max(after/2, settle) {
			w.settled = now + settle
		}
	}
	w.heard, w.looked = heard, now
}

// Silent says whether no host hears a host or the host is stalled, and for how long.
func (w *Watch) Silent(hostID uint64) (silent bool, since time.Duration) {
	if since = w.Roster.Absent(hostID); since == 0 {
		return false, 0
	}
	now := w.Roster.Uptime()
	w.mu.Lock()
	defer w.mu.Unlock()
	last, known := w.heard[hostID]
	if !known || now-w.looked > settleSilences*w.Roster.Silence() {
		return true, 0
	}
	return true, min(since, now-last)
}

// Left returns the time until a silent host's repair is due.
func (w *Watch) Left(hostID uint64) time.Duration {
	_, since := w.Silent(hostID)
	left, now := w.After()-since, w.Roster.Uptime()
	w.mu.Lock()
	defer w.mu.Unlock()
	return max(left, w.settled-now, 0)
}

// Hold says why no repair may act now; "" if repairs may. If a third of the hosts or more are silent, a broken
// network is more likely than so many dead hosts. The hosts of a failure domain fail together, so the silent hosts of
// the worst domain count as one host. A host does not count once it is declared lost, or repaired or drained.
func (w *Watch) Hold(v *catalog.View) string {
	load, inDomain := v.Load(), map[string]int{}
	var silent []string
	hosts, worst := 0, 1
	for _, h := range v.Hosts() {
		emptied := load[h.ID] == 0 && (v.Repair(h.ID).Due || v.HostState(h.ID) == catalog.HostDraining)
		if emptied || v.HostState(h.ID) == catalog.HostLost {
			continue
		}
		if hosts++; w.Roster.Absent(h.ID) > 0 {
			silent = append(silent, fmt.Sprint(h.ID))
			if inDomain[h.Domain]++; h.Domain != "" {
				worst = max(worst, inDomain[h.Domain])
			}
		}
	}
	if failures := len(silent) - worst + 1; failures < 2 || 3*failures < hosts-worst+1 {
		return ""
	}
	return fmt.Sprintf("%d of %d hosts are silent (hosts %s): start them, or declare the dead ones lost",
		len(silent), hosts, strings.Join(silent, ", "))
}
