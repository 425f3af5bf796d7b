package main

import (
	"regexp"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/fleettest"
)

func TestCommandsPointToMovedLetters(t *testing.T) {
	fleettest.Run(t, testCommandsPointToMovedLetters)
}

func testCommandsPointToMovedLetters(t *testing.T) {
	p := newPostOffice(t, "", "")
	advised := func(line string) string {
		out := p.do(line)
		m := regexp.MustCompile("dead-letter queue dead: [^`]*`tierq ([^`]+)`").FindStringSubmatch(out)
		require.NotNil(t, m, "%s: %s", line, out)
		return m[1]
	}
	require.NotContains(t, p.do("message retry q --group w --state dead"), "tierq")
	p.bury("q", "w", 4, "slow", "")
	p.bury("q", "w", 1, "wrong", "")
	require.NotContains(t, p.do("message recover q 1 --group w"), "dead purge")
	const list = "dead list q --group w --moved"
	require.Equal(t, list, advised("browse q --group w --state dead"))
	require.Equal(t, list, advised("message remove q --group w --state dead --text m0001"), "no purge has --text")
	p.prints(redriven(1, 0), advised("group explain q w 1"))
	require.Equal(t, list, advised("group explain q w 1"))
	p.prints(`^PURGED\n1\n$`, advised("message remove q 0:2 --group w"))
	p.prints(`^MATCHED\n3\n$`, advised("message remove q --group w --state dead --dry-run"))
	p.prints(`^PURGED\n1\n$`, advised("message remove q --group w --state dead --reason wrong"))
	p.prints(redriven(2, 0), advised("message retry q --group w --state dead"))
}
