package swarm

import (
	"runtime/debug"
	"testing"
)

func TestMain(m *testing.M) {
	debug.SetGCPercent(400) // The tests make much garbage on a small heap.
	m.Run()
}
