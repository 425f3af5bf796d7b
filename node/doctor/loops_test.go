package doctor

import (
	"fmt"
	"maps"
	"testing"

	"github.com/stretchr/testify/require"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

func sendingTo(queues ...string) (groups []*tierqv1.Group) {
	for _, to := range queues {
		groups = append(groups, &tierqv1.Group{Config: &tierqv1.GroupConfig{DeadLetterQueue: to}})
	}
	return groups
}

func TestLoops(t *testing.T) {
	groups := map[string][]*tierqv1.Group{
		"into": sendingTo("a"), "a": sendingTo("gone", "c", "b"), "b": sendingTo("c"), "plain": sendingTo(""),
		"c": {{Partitions: sendingTo("", "a")}},
	}
	e := new(Examination)
	e.Loops("", []string{"into", "a", "b", "plain"}, func(queue string) []*tierqv1.Group { return groups[queue] })
	require.Equal(t, map[string]int{"dead-letter-loop": 1}, maps.Collect(e.Checks()))
	require.Len(t, e.Findings(), 2)
	require.Contains(t, rows(e)[0], ": a -> c -> a: ")
	require.Contains(t, rows(e)[1], ": b -> c -> a -> b: ")
}

// A tenant chooses its chains, and a host follows them every few seconds.
func TestALongChainIsWalkedOnce(t *testing.T) {
	var names []string
	groups := map[string][]*tierqv1.Group{}
	for i := range 1000 {
		names = append(names, fmt.Sprint(i))
		groups[names[i]] = sendingTo(fmt.Sprint(i + 1))
	}
	e, asked := new(Examination), 0
	e.Loops("", names, func(queue string) []*tierqv1.Group {
		asked++
		return groups[queue]
	})
	require.Empty(t, e.Findings())
	require.LessOrEqual(t, asked, 3*len(names))
}
