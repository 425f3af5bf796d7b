package main

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/fleettest"
	"github.com/tierq/tierq/queue/client/clienttest"
	"github.com/tierq/tierq/queue/code"
)

// refuseFirst refuses the first n calls of a procedure.
func (s *shell) refuseFirst(n int, procedure string, e *code.Error) {
	s.fleet.SetHook(func(c clienttest.Call) clienttest.Fate {
		if c.Procedure == procedure && c.N <= n {
			return clienttest.Fate{Err: e}
		}
		return clienttest.Fate{}
	})
}

func TestSendNamesTheLastRefusal(t *testing.T) { fleettest.Run(t, testSendNamesTheLastRefusal) }

func testSendNamesTheLastRefusal(t *testing.T) {
	s := newShell(t, 1)
	s.ok("queue", "create", "q")
	for _, procedure := range []string{"LocateQueue", "PublishStream", "Publish"} {
		s.refuseFirst(1000, procedure, code.New(code.Backpressure, "no open files"))
		_, errs, exit := s.run("send", "q", "m", "--timeout", "1s")
		require.NotEqual(t, exitOK, exit)
		require.Contains(t, errs, "no open files", procedure)
	}
}

func TestFollowPausesAfterARefusal(t *testing.T) { fleettest.Run(t, testFollowPausesAfterARefusal) }

func testFollowPausesAfterARefusal(t *testing.T) {
	s := newShell(t, 1)
	s.ok("queue", "create", "q")
	s.ok("send", "q", "m")
	s.refuseFirst(3, "Receive", code.New(code.MaxWaitingPulls, ""))
	began := time.Now()
	require.Equal(t, "m\n", s.ok("receive", "q", "--follow", "--max", "1"))
	require.GreaterOrEqual(t, time.Since(began), (50+100+200)*time.Millisecond)
}
