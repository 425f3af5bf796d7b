package catalog

import (
	"fmt"
	"slices"
	"strings"

	"github.com/tierq/tierq/queue/code"
)

// Avoiding applies a *CreateQueue or a *GrowQueue while hosts are down. The new replicas go to other hosts if there is
// a choice. A partition that could not elect a leader without those hosts is refused with Unavailable. The command
// needs LevelForget.
type Avoiding struct {
	Hosts   []uint64 // at most MaxHosts
	Command Command
}

func (*Avoiding) tag() uint8 { return tagAvoiding }

func (c *Avoiding) encode(e *encoder) {
	encodeEach(e, c.Hosts, e.u64)
	e.u8(c.Command.tag())
	c.Command.encode(e)
}

func (d *decoder) avoiding() *Avoiding {
	c := &Avoiding{Hosts: decodeEach(d, 8, d.u64)}
	if tag := d.u8(); len(c.Hosts) <= MaxHosts && (tag == tagCreateQueue || tag == tagGrowQueue) {
		c.Command = d.command(tag)
	} else {
		d.err = errMalformed
	}
	return c
}

// AvoidingDisks is Avoiding for a fleet in which some disks are short of space. The new replicas go to a host of
// Filling only if the others are down or full, and to a host of Full only if the partition could not be placed or
// have a quorum otherwise. The command needs LevelMessageMoves.
type AvoidingDisks struct {
	Full, Filling []uint64 // at most MaxHosts each
	Avoiding
}

func (*AvoidingDisks) tag() uint8 { return tagAvoidingDisks }

func (c *AvoidingDisks) encode(e *encoder) {
	encodeEach(e, c.Full, e.u64)
	encodeEach(e, c.Filling, e.u64)
	c.Avoiding.encode(e)
}

func (d *decoder) avoidingDisks() *AvoidingDisks {
	c := &AvoidingDisks{Full: decodeEach(d, 8, d.u64), Filling: decodeEach(d, 8, d.u64), Avoiding: *d.avoiding()}
	if len(c.Full) > MaxHosts || len(c.Filling) > MaxHosts {
		d.err = errMalformed
	}
	return c
}

func (s *State) avoiding(c *Avoiding, r *Result) (bool, *refusal) {
	if !s.d.reached(LevelForget) {
		return false, refuse(code.InvalidArgument, "hosts to avoid need a catalog of level %d", LevelForget)
	}
	return s.placeNew(c.Command, avoided{down: c.Hosts}, r)
}

func (s *State) avoidingDisks(c *AvoidingDisks, r *Result) (bool, *refusal) {
	if !s.d.reached(LevelMessageMoves) {
		return false, refuse(code.InvalidArgument, "disks to avoid need a catalog of level %d", LevelMessageMoves)
	}
	return s.placeNew(c.Command, avoided{down: c.Hosts, full: c.Full, filling: c.Filling}, r)
}

func (s *State) placeNew(c Command, avoid avoided, r *Result) (bool, *refusal) {
	switch c := c.(type) {
	case *CreateQueue:
		return s.createQueue(c, avoid, r)
	case *GrowQueue:
		return s.growQueue(c, avoid, r)
	}
	return false, refuse(code.Malformed, "only a new queue or new partitions can avoid hosts")
}

// avoided has the ids of the hosts that a placement avoids.
type avoided struct{ down, full, filling []uint64 }

func (a avoided) health() Health {
	return Health{
		Takes: func(id uint64) bool { return !slices.Contains(a.down, id) },
		Fits:  func(_, id uint64) bool { return !slices.Contains(a.full, id) },
		Headroom: func(id uint64) int64 {
			if slices.Contains(a.filling, id) {
				return -1
			}
			return 0
		},
	}
}

// mayElect refuses the hosts of a new partition unless most of them are up. A layout has at most one witness, so such
// a majority has a full replica.
func (a avoided) mayElect(hosts []candidate) *refusal {
	var down []string
	for _, h := range hosts {
		if slices.Contains(a.down, h.ID) {
			down = append(down, fmt.Sprintf("host %d", h.ID))
		}
	}
	if 2*len(down) < len(hosts) {
		return nil
	}
	return refuse(code.Unavailable, "a new partition needs %d of its %d hosts, and the fleet does not reach %s: "+
		"start a missing host (`tierq doctor`), and repeat the call",
		len(hosts)/2+1, len(hosts), strings.Join(down, ", "))
}
