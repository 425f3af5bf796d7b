package main

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/fleettest"
	"github.com/tierq/tierq/node/nodetest"
)

func TestReceiveMissesNoPartition(t *testing.T) { fleettest.Run(t, testReceiveMissesNoPartition) }

func testReceiveMissesNoPartition(t *testing.T) {
	fleet := nodetest.NewFleet(t)
	tierq := func(line string) (stdout, stderr string) {
		var out, errs strings.Builder
		args := append(strings.Fields(line), "--addr", strings.Join(fleet.Addrs, ","))
		require.Equal(t, exitOK, run(t.Context(), args, nil, &out, &errs), "%s: %s", line, &errs)
		return out.String(), errs.String()
	}
	tierq("queue create jobs --partitions 2")
	tierq("group create jobs g")
	for p := range 2 {
		tierq(fmt.Sprintf("send jobs --partition %d job", p))
		tierq(fmt.Sprintf("group move jobs g --partition %d %d", p, p+1))
	}
	fleet.Kill(2)
	out, notes := tierq("receive jobs g --max 100 --ack --wait 20s")
	require.Equal(t, 2, strings.Count(out, "job"), notes)
	require.NotContains(t, notes, "left out")
}
