package main

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/fleettest"
	"github.com/tierq/tierq/queue/client/clienttest"
)

func TestDoctorWaitsForAnElection(t *testing.T) {
	for procedure, row := range map[string]string{"FleetStatus": `catalog +ok`, "DescribeQueue": `leader +ok`} {
		fleettest.Case(t, procedure, func(t *testing.T) {
			s := newShell(t, 2)
			s.ok("queue", "create", "q")
			before := s.fleet.Calls(procedure)
			s.fleet.SetHook(func(c clienttest.Call) clienttest.Fate {
				switch {
				case c.Procedure != procedure:
				case c.N <= before+2: // The doctor asks the other host for its status, too.
					s.fleet.SetLeader(0)
				default:
					s.fleet.SetLeader(1)
				}
				return clienttest.Fate{}
			})
			require.Regexp(t, row, s.ok("doctor"))
		})
	}
}

func TestDoctorNamesAnElectionThatLasts(t *testing.T) {
	fleettest.Run(t, testDoctorNamesAnElectionThatLasts)
}

func testDoctorNamesAnElectionThatLasts(t *testing.T) {
	s := newShell(t, 2)
	s.fleet.SetLeader(0)
	out, _, exit := s.run("doctor", "--timeout", "2s")
	require.Equal(t, exitRefused, exit)
	require.Regexp(t, `catalog +fail .*no leader, although all hosts run`, out)
}
