package datadir

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
)

// SnapshotFiles is the engine's directory. The engine has no API for the whole states in it:
//
//	HOSTNAME/DEPLOYMENT/snapshot-part-N/snapshot-SHARD-REPLICA/
//	    snapshot-INDEX-FROM.receiving/   a part of a state
//	    snapshot-INDEX/*.gbsnap          a received state, which the engine empties after the install
type SnapshotFiles string

func (d SnapshotFiles) find(pattern string) []string {
	paths, _ := fs.Glob(os.DirFS(string(d)), "*/*/snapshot-part-"+pattern) // fails only for a bad pattern
	for i := range paths {
		paths[i] = filepath.Join(string(d), paths[i])
	}
	return paths
}

// ReceivedBytes returns the size of a replica's newest received state, 0 if there is none.
func (d SnapshotFiles) ReceivedBytes(key ReplicaKey) (size uint64) {
	// The index has a fixed width, so the newest is the last.
	pattern := fmt.Sprintf("%d/snapshot-%d-%d/snapshot-????????????????/*.gbsnap",
		key.Shard%snapshotParts, key.Shard, key.Replica)
	for _, path := range d.find(pattern) {
		if info, err := os.Stat(path); err == nil {
			size = uint64(info.Size())
		}
	}
	return size
}

// RemoveParts removes what broken streams have left of a shard's state. The engine would keep it for 15 minutes.
func (d SnapshotFiles) RemoveParts(shard uint64) error {
	return d.remove(fmt.Sprintf("%d/snapshot-%d-*/*.receiving", shard%snapshotParts, shard))
}

// RemoveAllParts is RemoveParts for all shards.
func (d SnapshotFiles) RemoveAllParts() error { return d.remove("*/snapshot-*/*.receiving") }

// snapshotParts is the number of folders over which the engine spreads the shards. It is a multiple of the number of
// shard locks, so the shards of one folder share a lock.
const snapshotParts = 512

// RemoveReplica removes the folder that the engine keeps for ever to mark a replica as removed, and the folder above
// if that is then empty. The caller holds the shard's lock, because a start would panic if a folder went under it.
func (d SnapshotFiles) RemoveReplica(key ReplicaKey) error {
	parts, _ := fs.Glob(os.DirFS(string(d)), fmt.Sprintf("*/*/snapshot-part-%d", key.Shard%snapshotParts))
	for _, part := range parts {
		part = filepath.Join(string(d), part)
		if err := os.RemoveAll(filepath.Join(part, fmt.Sprintf("snapshot-%d-%d", key.Shard, key.Replica))); err != nil {
			return err
		}
		_ = os.Remove(part) // fails if other replicas are in it
	}
	return nil
}

func (d SnapshotFiles) remove(pattern string) (err error) {
	for _, path := range d.find(pattern) {
		err = errors.Join(err, os.RemoveAll(path))
	}
	return err
}
