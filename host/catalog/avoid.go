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

func (s *State) avoiding(c *Avoiding, r *Result) (bool, *refusal) {
	if !s.d.reached(LevelForget) {
		return false, refuse(code.InvalidArgument, "hosts to avoid need a catalog of level %d", LevelForget)
	}
	switch inner := c.Command.(type) {
	case *CreateQueue:
		return s.createQueue(inner, c.Hosts, r)
	case *GrowQueue:
		return s.growQueue(inner, c.Hosts, r)
	}
	return false, refuse(code.Malformed, "only a new queue or new partitions can avoid hosts")
}

// downHosts are the ids of the hosts that a placement avoids.
type downHosts []uint64

// among counts the hosts that are down.
func (down downHosts) among(hosts ...Host) (n int) {
	for _, h := range hosts {
		if slices.Contains(down, h.ID) {
			n++
		}
	}
	return n
}

// mayElect refuses the hosts of a new partition unless most of them are up. A layout has at most one witness, so such
// a majority has a full replica.
func (down downHosts) mayElect(hosts []Host) *refusal {
	if 2*down.among(hosts...) < len(hosts) {
		return nil
	}
	var ids []string
	for _, h := range hosts {
		if down.among(h) > 0 {
			ids = append(ids, fmt.Sprintf("host %d", h.ID))
		}
	}
	return refuse(code.Unavailable, "a new partition needs %d of its %d hosts, and the fleet does not reach %s: "+
		"start a missing host (`tierq doctor`), and repeat the call", len(hosts)/2+1, len(hosts), strings.Join(ids, ", "))
}
