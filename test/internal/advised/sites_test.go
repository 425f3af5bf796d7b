package advised

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestSitesAreFound(t *testing.T) {
	sites := sitesIn("f", "n", "it has %d: see `tierq group list %s`, or run `tierq queue grow %[1]s --cancel`")
	require.Equal(t, []Site{
		{"f", "n", "tierq group list *", ": see "}, {"f", "n", "tierq queue grow * --cancel", ", or run "},
	}, sites)
	line, ok := sites[1].Find("see `tierq queue grow a --cancel`, or run `tierq queue grow --cancel -- -b`")
	require.True(t, ok)
	require.Equal(t, "tierq queue grow --cancel -- -b", line)
	require.False(t, sites[1].Matches("tierq queue grow a --partitions 2"))
	require.False(t, Site{Command: "tierq host list"}.Matches("tierq host list --moves"))
}
