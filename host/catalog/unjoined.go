package catalog

// Unjoined returns the hosts with which the fleet was formed, and which have not registered yet.
func (v *View) Unjoined() (ids []uint64) {
	p, _ := v.Placement(ShardID)
	for _, r := range p.Replicas {
		if _, known := v.Host(r.HostID); !known && !r.State.Gone() && !v.RemovedHost(r.HostID) {
			ids = append(ids, r.HostID)
		}
	}
	return ids
}
