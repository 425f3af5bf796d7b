//go:build sim && linux && amd64

package main

import (
	"maps"
	"slices"
	"time"
)

// A feature uses a queue of its own until the users are quiet, and checks the feature's rule as it goes. It returns
// its last check, which runs once the fleet is whole.
var features = map[string]func(*usage) (lastCheck func()){
	"dedup": useDedup, "schedule": useSchedule, "filters": useFilters, "groups": useGroups, "expiry": useExpiry,
	"quota": useQuota, "catalog": useCatalog,

	"extend": useExtend, "rate": useRate, "hold": useHold, "priorities": usePriorities, "batches": useBatches,
	"crashes": useCrashes, "homes": useHomes, "backlog": useBacklog,

	"letters": useLetters, "move": useMove, "bulk": useBulk,

	"delayed": useDelayed, "remove": useRemove, "pause": usePause,
}

// commandFeatures are the features of the scenario "cancel", which checks G11.
var commandFeatures = []string{"delayed", "remove", "pause"}

func cancels(r *run) { withFeatures(r, commandFeatures...) }

// anyFeatures is the scenario "features". It leaves out the large backlog, which costs more CPU than all others.
func anyFeatures(r *run) {
	apart := func(name string) bool { return slices.Contains(commandFeatures, name) || name == "backlog" }
	withFeatures(r, shuffled(r, slices.DeleteFunc(slices.Sorted(maps.Keys(features)), apart))[:4]...)
}

// withFeatures uses some features beside faults, and beside admin calls that move their queues.
func withFeatures(r *run, names ...string) {
	u := newUsers(newFleet(r, r.anySettings("FFW", "FFW", "FFF", "FFWF")))
	u.open()
	var queues []*queue
	for _, name := range names {
		r.count("feature: " + name)
		s := newUsage(u, name)
		last := features[name](s)
		u.lastChecks = append(u.lastChecks, func() {
			last()
			s.finish()
		})
		queues = append(queues, s.queue)
	}
	u.operating.Go(func() {
		for ; !u.quiet; time.Sleep(u.upTo(4 * sec)) {
			u.try(pick(r, placementOperations...), pick(r, queues...))
		}
	})
	time.Sleep(2 * sec)
	u.shake(3)
	u.verify()
}
