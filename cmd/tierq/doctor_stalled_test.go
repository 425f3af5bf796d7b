package main

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/faketime"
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

func TestGraceRunsOnlyWhileReadsWait(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		d := &examination{grace: grace{length: 4 * time.Second}}
		_, first := d.patience(t.Context(), true)
		_, second := d.patience(t.Context(), true)
		<-time.After(time.Second)
		first()
		second()
		<-time.After(time.Minute)

		for _, left := range []time.Duration{3 * time.Second, 0} {
			began := time.Now()
			afterElection(t.Context(), d, 0, func(int) bool { return true },
				func(context.Context) (int, error) { return 0, nil })
			require.Equal(t, left, time.Since(began))
			synctest.Wait()
		}
	})
}
