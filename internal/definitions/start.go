package definitions

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/tierq/tierq/node/notation"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

// ParseStart reads a group's start position, for the file and for --start.
func ParseStart(s string) (*tierqv1.Start, error) {
	at, value, _ := strings.Cut(s, ":")
	switch at = strings.ToLower(at); at {
	case "earliest", "latest":
		if value == "" {
			return &tierqv1.Start{At: at}, nil
		}
	case "address":
		if n, err := strconv.ParseUint(value, 10, 64); err == nil && n > 0 {
			return &tierqv1.Start{At: at, Address: n}, nil
		}
	case "time":
		t, err := notation.ParseTime(value)
		if err != nil {
			return nil, err
		}
		if t.UnixMilli() <= 0 {
			return nil, fmt.Errorf("%.80q: write a time after 1970, or earliest", s)
		}
		return &tierqv1.Start{At: at, UnixMs: uint64(t.UnixMilli())}, nil
	}
	return nil, fmt.Errorf("%.80q: write earliest, latest, address:N, or time:2030-01-02T15:04:05Z", s)
}

// earliestFirst orders groups by their start. A work queue removes the messages that none of its groups wants, so a
// group that starts late must not be the only one for a while.
func earliestFirst(groups []groupSpec) []*groupSpec {
	ordered := make([]*groupSpec, len(groups))
	for i := range groups {
		ordered[i] = &groups[i]
	}
	rank := func(g *groupSpec) (kind int, at uint64) {
		start, _ := g.start() // Parse has checked it.
		return slices.Index([]string{"earliest", "address", "time", "latest"}, cmp.Or(start.GetAt(), "earliest")),
			start.GetAddress() + start.GetUnixMs()
	}
	slices.SortStableFunc(ordered, func(a, b *groupSpec) int {
		kindA, atA := rank(a)
		kindB, atB := rank(b)
		return cmp.Or(cmp.Compare(kindA, kindB), cmp.Compare(atA, atB))
	})
	return ordered
}
