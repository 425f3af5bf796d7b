package doctor

import (
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

// disks warns of hosts that are short of space, and says whether a rebalance would help.
func (e *Examination) disks(hosts []*tierqv1.FleetHost) {
	for _, h := range hosts {
		if h.Disk == "" {
			continue
		}
		p, state, fix := diskFilling, "is filling up", "add space or a host, or consume its queues"
		if h.Disk == tierqv1.DiskLow {
			state = "is nearly full, so its partitions refuse publishes"
		}
		if h.Relievable {
			p, fix = diskRelievable, "other hosts have room, so run `tierq rebalance`"
		}
		if f := e.find(p, ofHost(h.Id)); f != nil && h.ExcessBytes > 0 {
			f.say("its disk %s, and needs %d MiB more free space: %s", state, (h.ExcessBytes+1<<20-1)>>20, fix)
		} else if f != nil {
			f.say("its disk %s: %s", state, fix)
		}
	}
}
