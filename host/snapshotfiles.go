package host

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
)

// snapshotFiles is the engine's directory. The engine has no API for the whole states in it:
//
//	HOSTNAME/DEPLOYMENT/snapshot-part-N/snapshot-SHARD-REPLICA/
//	    snapshot-INDEX-FROM.receiving/   a part of a state
//	    snapshot-INDEX/*.gbsnap          a received state, which the engine empties after the install
type snapshotFiles string

func (h *RaftHost) snapshotFiles() snapshotFiles {
	return snapshotFiles(filepath.Join(h.cfg.DataDir, raftDir))
}

func (d snapshotFiles) find(pattern string) []string {
	paths, _ := fs.Glob(os.DirFS(string(d)), "*/*/snapshot-part-*/"+pattern) // fails only for a bad pattern
	for i := range paths {
		paths[i] = filepath.Join(string(d), paths[i])
	}
	return paths
}

// receivedBytes returns the size of a replica's newest received state, 0 if there is none.
func (d snapshotFiles) receivedBytes(key replicaKey) (size uint64) {
	// The index has a fixed width, so the newest is the last.
	pattern := fmt.Sprintf("snapshot-%d-%d/snapshot-????????????????/*.gbsnap", key.shard, key.replica)
	for _, path := range d.find(pattern) {
		if info, err := os.Stat(path); err == nil {
			size = uint64(info.Size())
		}
	}
	return size
}

// removeParts removes what broken streams have left of a shard's state. The engine would keep it for 15 minutes.
func (d snapshotFiles) removeParts(shard uint64) error {
	return d.remove(fmt.Sprintf("snapshot-%d-*/*.receiving", shard))
}

func (d snapshotFiles) removeAllParts() error { return d.remove("snapshot-*/*.receiving") }

// snapshotParts is the number of folders over which the engine spreads the shards. It is a multiple of the number of
// shard locks, so the shards of one folder share a lock.
const snapshotParts = 512

// removeReplica removes the folder that the engine keeps for ever to mark a replica as removed, and the folder above
// if that is then empty. The caller holds the shard's lock, because a start would panic if a folder went under it.
func (d snapshotFiles) removeReplica(key replicaKey) error {
	parts, _ := fs.Glob(os.DirFS(string(d)), fmt.Sprintf("*/*/snapshot-part-%d", key.shard%snapshotParts))
	for _, part := range parts {
		part = filepath.Join(string(d), part)
		if err := os.RemoveAll(filepath.Join(part, fmt.Sprintf("snapshot-%d-%d", key.shard, key.replica))); err != nil {
			return err
		}
		_ = os.Remove(part) // fails if other replicas are in it
	}
	return nil
}

func (d snapshotFiles) remove(pattern string) (err error) {
	for _, path := range d.find(pattern) {
		err = errors.Join(err, os.RemoveAll(path))
	}
	return err
}
