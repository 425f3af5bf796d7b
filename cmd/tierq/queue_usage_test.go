package main

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/fleettest"
)

func TestQueueUsage(t *testing.T) { fleettest.Run(t, testQueueUsage) }

func testQueueUsage(t *testing.T) {
	f := openTokenFleet(t)
	f.ok("tenant put acme")
	f.ok("queue create small")
	f.ok("send small x")
	f.ok("queue create wide --partitions 2 --tenant acme")
	for range 3 {
		f.ok("send wide --tenant acme " + strings.Repeat("x", 1000))
	}
	acme := f.token("acme", "admin")
	for line, want := range map[string]string{
		"--token-file " + f.path("operator"):                  "[{acme wide 3000} {default small 1}]",
		"--tenant default --token-file " + f.path("operator"): "[{default small 1}]",
		"--token-file " + acme:                                "[{acme wide 3000}]",
	} {
		require.EventuallyWithT(t, func(c *assert.CollectT) {
			var rows []struct {
				Tenant, Queue string
				Bytes         json.Number
			}
			out, _, _ := f.run("--json queue usage " + line)
			require.NoError(c, json.Unmarshal([]byte(out), &rows))
			require.Equal(c, want, fmt.Sprint(rows))
		}, time.Minute, 100*time.Millisecond, line)
	}
}
