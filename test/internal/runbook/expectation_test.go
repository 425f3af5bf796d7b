package runbook

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestExpectation(t *testing.T) {
	const status = "FLEET  HOST\nf      9\n\nHOST  ROLE     ALIVE\n1     full     yes\n2     witness  no\n"
	vars := map[string]string{"HOST": "2"}
	for _, c := range []struct {
		comment, stdout string
		exit            int
		holds           bool
	}{
		{"every row: ALIVE yes", status, 0, false},
		{"some row: HOST $HOST, ALIVE no", status, 0, true},
		{"some row: HOST $HOST, ALIVE no", status, 4, true},
		{"some row: HOST $HOST, ALIVE no", status, 3, false},
		{"some row: HOST 1, ALIVE no", status, 0, false},
		{"no row: HOST 1, ALIVE no", status, 4, true},
		{"no row: ROLE full", status, 0, false},
		{"every row: NOSUCH x", status, 0, false},
		{"every row: HOST 1", "HOST\n", 0, false},
		{"no row: HOST 1", "HOST\n", 0, true},
		{"exit 4", "", 4, true},
		{"exit 4", "", 0, false},
		{"every value: > 5", "a 6\nb 7.5e+03\n", 0, true},
		{"every value: < 1", "a 0\nb 1\n", 0, false},
		{"every value: < 1", "", 0, false},
	} {
		e, err := parseExpectation(c.comment)
		require.NoError(t, err)
		err = e.Check(c.exit, c.stdout, vars)
		require.Equal(t, c.holds, err == nil, "%s: %v", c.comment, err)
	}
	for _, bad := range []string{"every row", "every row: alive yes", "every value: 7", "soon", "exit soon"} {
		_, err := parseExpectation(bad)
		require.Error(t, err, bad)
	}
}
