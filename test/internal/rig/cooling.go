//go:build linux

package rig

import "regexp"

// coolsAtOnce is in the file of each host if Flags.Cooling is set.
const coolsAtOnce = "cold: {above: 1, after: 1s}\n"

var seriesOfRunning = regexp.MustCompile(`(?m)^tierq_partition_messages\{.*\bqueue="([^"]+)"`)

// RunningQueues returns the names of the queues of which a full host runs a partition. Cold partitions have no series.
func (h *Host) RunningQueues() (map[string]bool, error) {
	page, err := h.Get("/metrics")
	names := map[string]bool{}
	for _, m := range seriesOfRunning.FindAllSubmatch(page, -1) {
		names[string(m[1])] = true
	}
	return names, err
}
