//go:build linux

package rig

import "encoding/json"

// coolsAtOnce is in the file of each host if Flags.Cooling is set.
const coolsAtOnce = "cold: {above: 1, after: 1s}\n"

// RunningQueues returns the names of the queues of which a full host runs a partition.
func (h *Host) RunningQueues() (map[string]bool, error) {
	body, err := h.Get("/stats?queue=*")
	if err != nil {
		return nil, err
	}
	var all []struct {
		Queue      string
		Partitions []struct{ Here, Cold bool }
	}
	err = json.Unmarshal(body, &all)
	running := map[string]bool{}
	for _, q := range all {
		for _, p := range q.Partitions {
			running[q.Queue] = running[q.Queue] || p.Here && !p.Cold
		}
	}
	return running, err
}
