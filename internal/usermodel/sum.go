package usermodel

import (
	"cmp"
	"fmt"
	"maps"
	"math/bits"
	"slices"
	"strings"
	"time"

	pb "github.com/tierq/tierq/queue/api/tierq/v1"
)

// A group counts each of its messages once: stored = acked + dead + expired + dropped + removed + skipped + unfinished.
// The fleet can make the sum come out by deriving a term, so the model also compares the terms with its own books.

// terms is the set of terms in which one message may be counted. It has one member if the user knows the message's end.
type terms uint8

const (
	asAcked terms = 1 << iota
	asDead
	asExpired
	asDropped
	asRemoved
	asSkipped
	asUnfinished
	// uncounted means that the message is not among the group's stored ones.
	uncounted
)

func (t terms) String() string {
	var names []string
	for i, name := range strings.Fields("acked dead expired dropped removed skipped unfinished uncounted") {
		if t&(1<<i) != 0 {
			names = append(names, name)
		}
	}
	return strings.Join(names, " or ")
}

// onlyIf returns t if a condition holds, and otherwise the empty set.
func (t terms) onlyIf(holds bool) terms {
	if holds {
		return t
	}
	return 0
}

// tally counts messages by the terms that they may be in.
type tally map[terms]uint64

// judge demands that each message can be given one of its terms so that the fleet's counts result. That is possible if
// the counts of every set of terms lie between the messages that must be in the set and those that may be.
func (t tally) judge(e *pb.GroupEnds) error {
	if e == nil {
		return fmt.Errorf("the ends are not counted")
	}
	counts := []uint64{e.Acked, e.Dead, e.Expired, e.Dropped, e.Removed, e.Skipped, e.Unfinished}
	sumOf := func(set terms) (sum uint64) {
		for i, n := range counts {
			sum += n * uint64(set>>i&1)
		}
		return sum
	}
	if sumOf(uncounted-1) != e.Stored {
		return fmt.Errorf("the ends do not add up: {%v}", e)
	}
	for size := 1; size <= len(counts); size++ { // The smallest set tells the most.
		for set := terms(1); set < uncounted; set++ {
			if bits.OnesCount8(uint8(set)) != size {
				continue
			}
			if least, most := t.within(set); sumOf(set) < least || sumOf(set) > most {
				return fmt.Errorf("%d messages count as %v, not %d to %d: {%v}, expected %v",
					sumOf(set), set, least, most, e, t)
			}
		}
	}
	return nil
}

func (t tally) within(set terms) (least, most uint64) {
	for may, n := range t {
		if may&^set == 0 {
			least += n
		}
		if may&set != 0 {
			most += n
		}
	}
	return least, most
}

// end notes that a group has finished m in a known way.
func (g *group) end(m *message, as terms) {
	delete(g.debts, m)
	g.ended[m] = as
}

// termsOf returns how a group may count one of its messages.
func (g *group) termsOf(m *message, now span) terms {
	d := g.debts[m]
	if d == nil {
		return cmp.Or(g.ended[m], asSkipped) | m.termsOfDeletion().onlyIf(g.exporting[m])
	}
	if m.gone {
		now = m.goneAt
	}
	return asUnfinished.onlyIf(!m.gone && !d.dead) |
		asDead.onlyIf((d.dead || d.mayBeDead) && (!m.gone || g.config.DeadLetterQueue != "")) |
		asExpired.onlyIf(!d.dead && !now.before(m.lifeEnd(d))) |
		m.termsOfDeletion()
}

// termsOfDeletion returns how a group counts m if the queue has deleted m before the group was done with it.
func (m *message) termsOfDeletion() terms {
	return asDropped.onlyIf(m.mayBeDropped || m.endedBy.drops()) |
		asRemoved.onlyIf(m.endedBy == byPurge || m.endedBy == byCancel)
}

// restartCounts begins the counts of a new or reset group, which gets some stored messages. It needs the old debts,
// because a reset removes the unfinished messages and dead letters that it passes over.
func (b *books) restartCounts(g *group, gets []*message, now span) {
	g.passed, g.backlog, g.lastAtStart = tally{}, map[*message]terms{}, b.last
	for _, m := range gets {
		g.backlog[m] = uncounted.onlyIf(m.endedBy != "")
	}
	for m := range g.debts {
		const open = asUnfinished | asDead
		if was := g.termsOf(m, now); was&open != 0 && !slices.Contains(gets, m) {
			g.passed[asRemoved|uncounted.onlyIf(was&^open != 0)]++
		}
	}
	for m := range g.exporting {
		if !slices.Contains(gets, m) {
			g.passed[asRemoved|uncounted]++
		}
	}
	g.ended, g.exporting = map[*message]terms{}, map[*message]bool{}
}

// tallyOf counts a group's messages. While the fleet is sifting, a skipped message may still count as unfinished.
func (b *books) tallyOf(g *group, sifting bool, now span) tally {
	t := maps.Clone(g.passed)
	for _, m := range b.messages {
		if may, ok := g.backlog[m]; ok || m.address > g.lastAtStart {
			is := g.termsOf(m, now)
			t[may|is|asUnfinished.onlyIf(sifting && is == asSkipped)]++
		}
	}
	return t
}

// auditSums is audit, and then compares each group's counts with the books. With sifted it waits for the filters first.
func (s *story) auditSums(sifted bool) error {
	for began := s.clock(); ; time.Sleep(10 * pollEvery) {
		if err := s.audit(); err != nil || len(s.groups) == 0 {
			return err
		}
		list, err := repeatable(&s.link, api.ListGroups, &pb.ListGroupsRequest{Queue: s.queue})
		switch {
		case err != nil:
			return err
		case !sifted || !slices.ContainsFunc(list.Groups, (*pb.Group).GetSifting):
			return s.judgeSums(list.Groups)
		case s.clock().Sub(began) > patience:
			return fmt.Errorf("a filter is never applied: {%v}", list)
		}
	}
}

func (s *story) judgeSums(list []*pb.Group) error {
	s.noteEnds(s.during)
	for _, g := range s.groups {
		listed := groupIn(list, g.adminName())
		t := s.tallyOf(g, listed.GetSifting(), s.during)
		if err := t.judge(listed.GetEnds()); err != nil {
			return fmt.Errorf("miscounted: in %q, %w", g.name, err)
		}
		s.sums++
	}
	return nil
}

// groupIn returns the group with a name, or nil.
func groupIn(list []*pb.Group, name string) *pb.Group {
	if at := slices.IndexFunc(list, func(g *pb.Group) bool { return g.Name == name }); at >= 0 {
		return list[at]
	}
	return nil
}
