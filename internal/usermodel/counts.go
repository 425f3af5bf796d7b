package usermodel

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// Counts say what became of the acknowledged messages. Each message counts once.
type Counts struct {
	Stories   int // told to the end
	Undecided int // stories that stopped at an unknown outcome

	Delivered int            // to at least one group, and withheld from none
	Listed    int            // never delivered, and still stored
	Ended     map[string]int // never delivered, by the rule that ended them
	Lost      int            // or withheld

	Filtered int // kept from a group by its filter, whatever else became of them
	Fired    int // times of schedules
	Acted    int // acts of an operator that have changed a message
	Returned int // letters that a redrive has stored anew
	Restored int // unfinished messages that were found in a restored backup
	Sums     int // comparisons of a group's counts with the books

	met map[pair]bool
}

// Add adds other to c.
func (c *Counts) Add(other Counts) {
	c.Stories += other.Stories
	c.Undecided += other.Undecided
	c.Delivered += other.Delivered
	c.Listed += other.Listed
	c.Lost += other.Lost
	c.Filtered += other.Filtered
	c.Fired += other.Fired
	c.Acted += other.Acted
	c.Returned += other.Returned
	c.Restored += other.Restored
	c.Sums += other.Sums
	if c.Ended == nil {
		c.Ended, c.met = map[string]int{}, map[pair]bool{}
	}
	maps.Copy(c.met, other.met)
	for name, n := range other.Ended {
		c.Ended[name] += n
	}
}

func (c Counts) String() string {
	var ended int
	var each []string
	for _, name := range slices.Sorted(maps.Keys(c.Ended)) {
		ended += c.Ended[name]
		each = append(each, fmt.Sprintf("%s %d", name, c.Ended[name]))
	}
	return fmt.Sprintf("stories=%d undecided=%d delivered=%d listed=%d ended-by-rule=%d (%s) filtered=%d fired=%d "+
		"acted=%d returned=%d restored=%d sums=%d pairs=%d/%d lost=%d", c.Stories, c.Undecided, c.Delivered, c.Listed,
		ended, strings.Join(each, ", "), c.Filtered, c.Fired, c.Acted, c.Returned, c.Restored, c.Sums,
		len(c.met), len(c.met)+len(c.Unmet()), c.Lost)
}

func (s *story) counts() Counts {
	c := Counts{Ended: map[string]int{}, Acted: s.acts, Returned: s.returns, Restored: s.restored, Lost: s.unsaved,
		Sums: s.sums, met: map[pair]bool{}}
	for _, p := range pairsOf(func(f feature) bool { return s.used[f] }) {
		c.met[p] = true
	}
	switch {
	case s.err == nil:
		c.Stories++
	case errors.Is(s.err, errUndecided):
		c.Undecided++
	}
	if s.almanac != nil {
		c.Fired = len(s.almanac.fired)
	}
	for _, m := range s.messages {
		if m.filtered {
			c.Filtered++
		}
		switch {
		case m.lost:
			c.Lost++
		case m.handedOut:
			c.Delivered++
		case m.gone || m.unlisted:
			c.Ended[string(m.endedBy)]++
		default:
			c.Listed++
		}
	}
	return c
}
