//go:build sim && linux && amd64

package main

import (
	"sync"
	_ "unsafe" // for go:linkname

	"github.com/lni/goutils/random"

	"github.com/tierq/tierq/test/sim/internal/machine"
)

// The hosts of a simulation share the package-level state of their libraries. Real processes each have their own.

//go:linkname pebbleLocks github.com/cockroachdb/pebble/v2/vfs.lockedFiles
var pebbleLocks struct {
	sync.Mutex
	files map[string]bool
}

//go:linkname finalizeLock github.com/lni/dragonboat/v4/internal/server.finalizeLock
var finalizeLock sync.Mutex

func prepareLibraries(w *machine.World) {
	w.SharedLocks = []*sync.Mutex{&finalizeLock}
	random.LockGuardedRand = random.NewLockedRand() // The first was seeded from the real machine's name.
}

// forgetLocks removes the lock of a killed host from Pebble's table.
func forgetLocks(dataDir string) { delete(pebbleLocks.files, dataDir+"/state/LOCK") }
