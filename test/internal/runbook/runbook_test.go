package runbook

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestParseRunbook(t *testing.T) {
	page := "# R\n\n<a id=\"rb-9\"></a>\n\n## RB-9 Title\n\n**Alert.** `TierQX`.\n\n**Verify.** It\n\n" +
		"```sh over\ntierq x $A   # every row: A 1, B two words\ntierq y\n```\n"
	got, err := Parse(page)
	require.NoError(t, err)
	require.Len(t, got, 1)
	require.Equal(t, "RB-9", got[0].ID)
	require.Equal(t, []string{"Alert", "Verify"}, got[0].Order)
	b := got[0].Block(t, "over")
	require.Equal(t, "Verify", b.Part)
	require.Equal(t, "tierq x $A", b.Commands[0].Text)
	require.Equal(t, "every row: A 1, B two words", b.Commands[0].Want.Text)
	require.Equal(t, Expectation{}, b.Commands[1].Want)
	for bad, want := range map[string]string{
		strings.Replace(page, "rb-9", "rb-8", 1):                                  "anchor",
		strings.Replace(page, "```sh over", "```sh", 1):                           "name",
		strings.Replace(page, "```sh over", "```", 1):                             "sh NAME",
		strings.Replace(page, "every row", "each row", 1):                         "each row",
		strings.Replace(page, "**Alert.** `TierQX`.\n\n**Verify.** It\n", "x", 1): "stands in a part",
	} {
		_, err := Parse(bad)
		require.ErrorContains(t, err, want)
	}
}
