package main

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/fleettest"
	"github.com/tierq/tierq/queue/client/clienttest"
	"github.com/tierq/tierq/queue/code"
)

func TestDoctorKeepsItsFindingsAfterAnError(t *testing.T) {
	fleettest.Run(t, testDoctorKeepsItsFindingsAfterAnError)
}

func testDoctorKeepsItsFindingsAfterAnError(t *testing.T) {
	s := newShell(t, 2)
	for _, name := range []string{"a", "b"} {
		s.ok("queue", "create", name)
	}
	s.fleet.SetHook(func(c clienttest.Call) clienttest.Fate {
		if c.Procedure == "ListGroups" && c.Queue == "a" {
			return clienttest.Fate{Err: code.New(code.Internal, "the state cannot be read")}
		}
		return clienttest.Fate{}
	})
	out, errs, exit := s.run("doctor")
	require.Equal(t, exitRefused, exit)
	require.Contains(t, errs, "the state cannot be read")
	for _, row := range []string{`hosts +ok +2`, `queues +fail +a +not examined`, `leader +ok +2`, `digests +ok +1`} {
		require.Regexp(t, row, out)
	}
}
