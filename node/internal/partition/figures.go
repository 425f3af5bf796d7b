package partition

import (
	"github.com/tierq/tierq/node/api"
	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/home"
)

// The reads of this file take no barrier, so they need no quorum and wake no replica.

// Figures is a replica's state at one applied index.
type Figures struct {
	Meta queue.Meta
	// Groups lack what only their homes know, and their oldest messages.
	Groups []api.GroupInfo
	// Full is the text of Fill if the partition is nearly full.
	Full string
}

// Figures reads the replica's counters and groups.
func (p *Partition) Figures() Figures {
	meta, groups := p.reader.ReadStats()
	f := Figures{Meta: meta, Groups: make([]api.GroupInfo, len(groups))}
	for i, g := range groups {
		f.Groups[i] = p.storedInfo("", g)
	}
	if FillRatio(meta.Options, meta.WantedCounters()) >= nearlyFull {
		f.Full = explainFill(meta, groups) + p.fillAdvice(meta, groups)
	}
	return f
}

// Presences returns the groups that have consumers at this replica.
func (p *Partition) Presences() map[queue.GroupID]home.Presence {
	if p.IsCold() {
		return p.lobby.Presences(p.shard)
	}
	return p.keeper.Presences()
}

// Now is the time by which the partition's messages age.
func (p *Partition) Now() queue.Stamp { return p.raft.Stamp() }

// Oldest returns the message that has waited longest for a group, and since when; address 0 if none waits. Group 0
// stands for a partition without groups.
func (p *Partition) Oldest(group queue.GroupID) (a queue.Address, since queue.Stamp, err error) {
	if group == 0 {
		a, since, _, err = p.reader.OldestStored(p.Now())
	} else {
		a, since, _, err = p.reader.Oldest(group, p.Now())
	}
	return a, since, p.readFault(err)
}

// Withheld reports whether the replica has been taken out of service, so that its reads must not be used.
func (p *Partition) Withheld() bool { return p.fence.isClosed() }
