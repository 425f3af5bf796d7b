package cli

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/faketime"
)

func TestFittestAddressComesFirst(t *testing.T) {
	for given, want := range map[string]struct {
		order string
		after time.Duration
	}{
		"hangs":             {"hangs", 0},
		"fit hangs":         {"fit hangs", 0},
		"hangs fit":         {"fit hangs", headStart},
		"refuses fit":       {"fit refuses", 0},
		"cut hangs fit":     {"fit cut hangs", headStart},
		"hangs cut":         {"cut hangs", 2 * headStart},
		"hangs hangs":       {"hangs hangs", HostTimeout},
		"refuses refuses":   {"refuses refuses", 0},
		"hangs refuses fit": {"fit hangs refuses", headStart},
	} {
		faketime.Test(t, func(t *testing.T) {
			began := time.Now()
			got := bestFirst(strings.Fields(given), HostTimeout, func(ctx context.Context, addr string) hostRank {
				if addr == "hangs" {
					<-ctx.Done()
				}
				return map[string]hostRank{"fit": healthy, "cut": cutOff}[addr]
			})
			require.Equal(t, want.order, strings.Join(got, " "), given)
			require.Equal(t, want.after, time.Since(began), given)
		})
	}
}

func TestRunbookLink(t *testing.T) {
	for want, a := range map[string]*App{
		"http://a:1":  {addr: "a:1, b:2"},
		"http://b:2":  {addr: "a:1,b:2", ordered: []string{"b:2", "a:1"}},
		"https://a:1": {addr: "a:1", tls: tlsFlags{ca: "ca.pem"}},
		"https://c:3": {addr: "https://c:3/", tls: tlsFlags{on: true}},
	} {
		require.Equal(t, want+"/console/runbook.html#rb-4", a.RunbookLink("RB-4"))
	}
}
