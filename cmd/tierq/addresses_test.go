package main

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
		"hangs hangs":       {"hangs hangs", hostPatience},
		"refuses refuses":   {"refuses refuses", 0},
		"hangs refuses fit": {"fit hangs refuses", headStart},
	} {
		faketime.Test(t, func(t *testing.T) {
			began := time.Now()
			got := fittestFirst(strings.Fields(given), hostPatience, func(ctx context.Context, addr string) fitness {
				if addr == "hangs" {
					<-ctx.Done()
				}
				return map[string]fitness{"fit": fit, "cut": cutOff}[addr]
			})
			require.Equal(t, want.order, strings.Join(got, " "), given)
			require.Equal(t, want.after, time.Since(began), given)
		})
	}
}
