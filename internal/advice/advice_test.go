package advice

import (
	"os/exec"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestCommand(t *testing.T) {
	for want, got := range map[string]string{
		"`tierq group delete q '$default'`":                 In("default", "tierq group delete %s %s", "q", "$default"),
		"`tierq queue grow q --partitions 4 --tenant shop`": In("shop", "tierq queue grow %s --partitions %d", "q", 4),
		"`tierq group move --tenant -t -- q -g 2`":          In("-t", "tierq group move %s %s %d", "q", "-g", 2),
		"`tierq dead list --group g -- -q`":                 In("", "tierq dead list %s --group %s", "-q", "g"),
		"`tierq dead list q --group -g`":                    Command("tierq dead list %s --group %s", "q", "-g"),
		"`tierq queue configure --ttl 1s '--to=$x' -- -q`": Command("tierq queue configure %s %s", "-q",
			Flags{"--ttl", "1s", "--to=$x"}),
		"`tierq tenant configure default --max-bytes 30`": RaiseQuota("", "max-bytes", 10, 30),
		"`tierq tenant configure shop --max-queues 4`":    RaiseQuota("shop", "max-queues", 2, 3),
	} {
		require.Equal(t, want, got)
	}
}

func TestWithinNamesTheTenantOnlyWhereItCounts(t *testing.T) {
	const unscoped = "`tierq status`, `tierq doctor`, `tierq doctor --accept-clock 1`, `tierq shard watch`, " +
		"`tierq shard recover a b`, `tierq queue list --tenant other`, `tierq send x --help`"
	require.Equal(t, unscoped, Within("shop", unscoped))
	require.Equal(t, "see `tierq doctor q --tenant default` and `tierq shard watch q/0 --tenant default`",
		Within("default", "see `tierq doctor q` and `tierq shard watch q/0`"))
}

func TestAShellGetsTheWordsBack(t *testing.T) {
	for _, word := range []string{"", "$default", "a b", "it's", `"\n`, "*", "~", "#", "a;b", "$(true)", "é"} {
		line := strings.Trim(Command("printf %s --%s", "<%s>", word), "`")
		out, err := exec.Command("sh", "-c", line).Output()
		require.NoError(t, err, line)
		require.Equal(t, "<--"+word+">", string(out))
	}
}
