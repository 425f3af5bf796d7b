package api

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/queue/code"
)

// Alerts sum refusals over the fleet, so a host that only passes one on must not count it.
func TestForwardedRefusalCountsOnce(t *testing.T) {
	var counted []code.Code
	s := streamService{NewServer(Options{OnRefusal: func(c code.Code) { counted = append(counted, c) }})}
	s.refusedPublish(code.New(code.Backpressure, ""))
	s.refusedPublish(toConnect(code.New(code.QueueFull, "")))
	require.Equal(t, []code.Code{code.Backpressure}, counted)
}
