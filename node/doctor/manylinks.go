package doctor

import (
	"fmt"
	"maps"
	"slices"
)

// manyLinks stands for more bad links of one kind than a person wants to read. A cut between two zones of a large fleet
// has over a thousand, and one cause.
type manyLinks struct {
	// others has, for each host, the hosts at the other ends of its bad links, in order.
	others map[uint64][]uint64
	count  int
}

// mergeLinks replaces the faults of single links by one fault, if there are more than maxExamples.
func mergeLinks(links faults) faults {
	if len(links) <= maxExamples {
		return links
	}
	m := &manyLinks{others: map[uint64][]uint64{}, count: len(links)}
	for _, f := range links {
		m.others[f.a], m.others[f.b] = append(m.others[f.a], f.b), append(m.others[f.b], f.a)
	}
	for _, ids := range m.others {
		slices.Sort(ids)
	}
	return faults{{problem: links[0].problem, a: links[0].a, b: links[0].b, many: m}}
}

func (m *manyLinks) has(a, b uint64) bool {
	_, found := slices.BinarySearch(m.others[a], b)
	return found
}

// describe names the two sets of hosts between which most of the links are, as in "the links between hosts 1, 2, 3 and
// hosts 4, 5, 6, 7".
func (m *manyLinks) describe() string {
	hosts := slices.Sorted(maps.Keys(m.others))
	var left, right []uint64
	for _, id := range hosts {
		alike := slices.DeleteFunc(slices.Clone(hosts), func(other uint64) bool {
			return !slices.Equal(m.others[other], m.others[id])
		})
		if len(alike)*len(m.others[id]) > len(left)*len(right) {
			left, right = alike, m.others[id]
		}
	}
	text := fmt.Sprintf("the links between %s and %s", HostNames(left), HostNames(right))
	if rest := m.count - len(left)*len(right); rest > 0 {
		text += fmt.Sprintf(", and %d more,", rest)
	}
	return text
}
