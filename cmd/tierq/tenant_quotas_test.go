package main

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestTenantPutKeepsOtherQuotas(t *testing.T) {
	d := startDev(t, 1024)
	printed := func(line string) string { return strings.Join(strings.Fields(d.output(line)()), " ") }
	d.ok("tenant put acme --max-bytes 9000", "")
	d.await(`acme +0 +0 +9000 +16384 +100000 +7 +4000`, d.output("tenant put acme --max-leases 7"))
	require.Contains(t, printed("tenant put acme --max-queues 2"), "acme 2 0 0 16384 100000 7 4000")
	d.ok("tenant put acme --max-leases 0 --max-partitions 3 --max-groups 4 --max-streams 5", "")
	list := printed("tenant list")
	require.Contains(t, list, "TENANT MAX_QUEUES PUBLISH_RATE QUEUES MAX_BYTES STORED_BYTES CHARGED_BYTES "+
		"MAX_PARTITIONS PARTITIONS MAX_GROUPS GROUPS MAX_LEASES LEASES MAX_STREAMS STREAMS")
	require.Contains(t, list, "acme 2 0 0 0 0 0 3 0 4 0 100000 0 5 0")
}
