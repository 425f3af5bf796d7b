package engine

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	_ "unsafe" // for go:linkname

	_ "github.com/lni/dragonboat/v4"
)

// Dragonboat's soft settings have no API. Each is a package variable, which is initialized from a JSON file in the
// working directory. This file reaches the variables by go:linkname. A linkname to a variable that no longer exists
// compiles, and reads as zero. So ApplySoftSettings compares every variable with the default of the pinned version
// before it writes to any.

//go:linkname engineProposalQueue github.com/lni/dragonboat/v4.incomingProposalsMaxLen
var engineProposalQueue uint64

//go:linkname engineReadIndexQueue github.com/lni/dragonboat/v4.incomingReadIndexMaxLen
var engineReadIndexQueue uint64

//go:linkname engineReceiveQueue github.com/lni/dragonboat/v4.receiveQueueLen
var engineReceiveQueue uint64

//go:linkname engineSendQueue github.com/lni/dragonboat/v4/internal/transport.sendQueueLen
var engineSendQueue uint64

//go:linkname engineProposalShards github.com/lni/dragonboat/v4.pendingProposalShards
var engineProposalShards uint64

//go:linkname engineEntrySlice github.com/lni/dragonboat/v4/internal/raft.entrySliceSize
var engineEntrySlice uint64

//go:linkname engineMinEntrySlice github.com/lni/dragonboat/v4/internal/raft.minEntrySliceSize
var engineMinEntrySlice uint64

//go:linkname engineSyncInterval github.com/lni/dragonboat/v4.syncTaskInterval
var engineSyncInterval uint64

//go:linkname engineMaxEntrySize github.com/lni/dragonboat/v4/internal/raft.maxEntrySize
var engineMaxEntrySize uint64

//go:linkname engineMaxApplySize github.com/lni/dragonboat/v4/internal/raft.maxEntriesToApplySize
var engineMaxApplySize uint64

//go:linkname engineChunkTimeout github.com/lni/dragonboat/v4/internal/transport.snapshotChunkTimeoutTick
var engineChunkTimeout uint64

// SoftSetting is one tuned variable of the Raft engine: its name in dragonboat's settings, the value it has in
// the pinned version, and the value this process runs with. Sizes are in bytes, lengths in elements, and
// intervals in milliseconds, except for SnapshotChunkTimeoutTick, which is in seconds.
type SoftSetting struct {
	Name    string
	Default uint64
	Value   uint64
}

// softVariable binds a setting to dragonboat's variable. The field many is the value for hosts with many shards, or 0
// if that is the usual value.
type softVariable struct {
	SoftSetting
	variable *uint64
	many     uint64
}

// softVariables lists the settings that TierQ changes, and why. With dragonboat's defaults, an idle replica holds 1.16
// MB of empty queues. These values bring that to 0.22 MB, and the values for many shards to 0.08 MB.
func softVariables() []softVariable {
	return []softVariable{
		// Each replica has two arrays of this many 80-byte entries. Publishes and acks arrive in batches, few at a
		// time. A full queue gives ErrSystemBusy, and the proposal has no effect.
		{SoftSetting{"IncomingProposalQueueLength", 2048, 128}, &engineProposalQueue, 64},
		// Each replica has two arrays of this many pointers.
		{SoftSetting{"IncomingReadIndexQueueLength", 4096, 256}, &engineReadIndexQueue, 64},
		// Each replica has two arrays of this many 304-byte messages, which is most of its memory. Below 256, a busy
		// replica drops heartbeats and loses its leader while the step worker waits for an fsync. The profile for many
		// shards can use a quarter of that length, because its timeouts are four times as long.
		{SoftSetting{"ReceiveQueueLength", 1024, 256}, &engineReceiveQueue, 64},
		// The registry gives each host one send queue, where dragonboat would have four. That queue must hold the
		// heartbeats of all shards at once.
		{SoftSetting{"SendQueueLength", 2048, 8192}, &engineSendQueue, 0},
		// A replica's table of pending proposals is split into this many parts. Each part owns a map and a 5 KB random
		// source.
		{SoftSetting{"PendingProposalShards", 16, 2}, &engineProposalShards, 1},
		// The engine allocates a new slice of this many entries whenever a replica has applied all that it has.
		{SoftSetting{"InMemEntrySliceSize", 512, 4}, &engineEntrySlice, 0},
		// This must stay below InMemEntrySliceSize, or the engine panics.
		{SoftSetting{"MinEntrySliceFreeSize", 96, 1}, &engineMinEntrySlice, 0},
		// These two limit what the step worker reads at once for one replica; see logread.go.
		{SoftSetting{"MaxEntrySize", 64 << 20, offerBytes}, &engineMaxEntrySize, 0},
		{SoftSetting{"MaxApplyEntrySize", 64 << 20, applyBytes}, &engineMaxApplySize, 0},
		// The interval is in ms, and in effect turns the periodic sync off. Each such sync would pause a shard's apply
		// for a whole flush. The store flushes by age instead.
		{SoftSetting{"SyncTaskInterval", 180_000, 30 * 24 * 3_600_000}, &engineSyncInterval, 0},
		// The engine keeps about 9 MiB of a broken snapshot stream for this many seconds. Package transport abandons a
		// silent stream sooner than that, so the default would only let a flapping link fill the memory.
		{SoftSetting{"SnapshotChunkTimeoutTick", 900, 90}, &engineChunkTimeout, 0},
	}
}

var softMu sync.Mutex

// ApplySoftSettings sets dragonboat's soft settings for this process, for few shards or many, and returns them for the
// log. It must be called before the first NodeHost is made. Later calls change nothing, and may come from any
// goroutine. All hosts of a process must pass the same manyShards.
//
// If a variable holds neither its known default nor TierQ's value, nothing is changed, and the error names the
// variable. Either dragonboat was upgraded, or a settings file was loaded. The host must then refuse to start.
func ApplySoftSettings(manyShards bool) ([]SoftSetting, error) {
	softMu.Lock()
	defer softMu.Unlock()
	variables := softVariables()
	for i := range variables {
		v := &variables[i]
		if v.many == 0 {
			continue
		}
		other := v.many
		if manyShards {
			v.Value, other = v.many, v.Value
		}
		if *v.variable == other {
			return nil, fmt.Errorf("another host of this process runs with %s %d: hosts of one process have the same "+
				"profile (Config.Profile of node, Config.ManyShards of host)", v.Name, other)
		}
	}
	return applySoftSettings(variables)
}

func applySoftSettings(variables []softVariable) ([]SoftSetting, error) {
	for _, v := range variables {
		if have := *v.variable; have != v.Default && have != v.Value {
			return nil, fmt.Errorf(
				"raft engine setting %s is %d, expected its default %d: the engine is not the pinned version, "+
					"or a settings file was loaded; refusing to start",
				v.Name, have, v.Default)
		}
	}
	applied := make([]SoftSetting, 0, len(variables))
	for _, v := range variables {
		// A variable that already has its value is not written, because a NodeHost may be reading it.
		if *v.variable != v.Value {
			*v.variable = v.Value
		}
		applied = append(applied, SoftSetting{Name: v.Name, Default: v.Default, Value: *v.variable})
	}
	return applied, nil
}

// strayNames are the settings files that dragonboat reads from the working directory while the process starts. The hard
// settings are part of a hash that is stored in every data directory.
var strayNames = [...]string{"dragonboat-soft-settings.json", "dragonboat-hard-settings.json"}

// CheckStraySettings returns an error if dir, the working directory at the process's start, holds one of dragonboat's
// settings files. Dragonboat has silently loaded such a file by then. It would change the lengths of queues, or make
// the data directory unreadable for a process that is started elsewhere. The error says what to do.
func CheckStraySettings(dir string) error {
	for _, name := range strayNames {
		path := filepath.Join(dir, name)
		_, err := os.Lstat(path)
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil {
			return fmt.Errorf("look for stray engine settings: %w", err)
		}
		return fmt.Errorf("%s would silently change the raft engine's settings: remove it, "+
			"or start tierq from another directory", path)
	}
	return nil
}
