package main

import (
	"fmt"
	"io"
	"net/http"
	"regexp"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/fleettest"
	"github.com/tierq/tierq/node"
)

func (f *tokenFleet) fromAdmin(path string) string {
	res, err := http.Get("http://" + f.admin + path)
	require.NoError(f.t, err)
	defer res.Body.Close()
	body, err := io.ReadAll(res.Body)
	require.NoError(f.t, err)
	return string(body)
}

func TestCommandsLeaveColdQueuesCold(t *testing.T) {
	fleettest.Run(t, testCommandsLeaveColdQueuesCold)
}

func testCommandsLeaveColdQueuesCold(t *testing.T) {
	const coldOneByOne = 100 // The help of the doctor gives this number.
	f := openTokenFleetWith(t, node.ColdConfig{Above: 1, After: time.Second})
	f.ok("tenant put acme")
	f.ok("queue create small --max-messages 1 --tenant acme")
	f.ok("send small x --tenant acme")
	f.await(`^QUEUE.*\n$`, "queue list --skip-cold --no-counts --tenant acme")
	f.await("COLD", "queue describe small --tenant acme")
	wakes := func() string {
		return regexp.MustCompile(`(?m)^tierq_cold_wakes_total .*`).FindString(f.fromAdmin("/metrics"))
	}
	before := wakes()
	require.NotEmpty(t, before)
	f.await(`limits +warn +acme/small/0`, "doctor --admin "+f.admin)

	for i := range coldOneByOne + 2 {
		f.ok(fmt.Sprintf("queue create idle-%03d", i))
	}
	f.await(`(?s)cold-queues +ok +103.*limits +warn +acme/small/0`, "doctor")
	out, errs := f.ok("queue list --after idle-097 --limit 2")
	require.Regexp(t, `^QUEUE.*\nidle-098.*healthy +0.*\nidle-099.*\n$`, out)
	require.Contains(t, errs, "--after idle-099")
	out, _ = f.ok("queue list --skip-cold")
	require.NotContains(t, out, "idle")
	require.Contains(t, f.fromAdmin("/stats?queue=*&limit=1&after=acme/small"), `"idle-000"`)
	require.Contains(t, f.fromAdmin("/stats?queue=*&limit=1001"), "limit: use 1 to 1000")

	require.NoError(t, f.hosts.Nodes[1].Close())
	f.await(`copies +warn +93 more +of cold queues: 103 partitions`, "doctor")
	require.Equal(t, before, wakes())
}
