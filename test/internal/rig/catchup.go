//go:build linux

package rig

// AwaitNoCatchUp waits until no replica fetches or is unproven.
func (f *Fleet) AwaitNoCatchUp() {
	Eventually(f.T, 5*ReadyWithin, "no replica catches up", func() error {
		if f.SumOfSeries("tierq_catchup_replicas") > 0 {
			return ErrNotYet
		}
		return nil
	})
}

// Outrun calls write until the logs no longer reach back to a host that is stopped now. The hosts cut their logs every
// logEntries entries.
func (f *Fleet) Outrun(queue string, logEntries uint64, write func()) {
	var from uint64
	Eventually(f.T, 5*ReadyWithin, "the logs are cut", func() error {
		write()
		for _, h := range f.Full() {
			if h.Running() && h.Series("tierq_catchup_holds") > 0 {
				return ErrNotYet
			}
		}
		applied, err := f.LeaderHost(queue).Applied(queue)
		if from == 0 {
			from = applied
		}
		if err == nil && applied < from+logEntries {
			return ErrNotYet
		}
		return err
	})
}

// IsLevel reports whether the host has applied what the leader had a moment before.
func (h *Host) IsLevel(queue string) bool {
	want, err := h.Fleet.LeaderHost(queue).Applied(queue)
	has, _ := h.Applied(queue)
	return err == nil && has >= want
}
