package engine

import (
	"crypto/md5"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/lni/dragonboat/v4/raftpb"

	"github.com/tierq/tierq/host/internal/datadir"
)

// Dragonboat keeps its data in <dir>/<hostname>/…, and records that hostname in <dir>/dragonboat.ds. If the machine
// gets another name, as a container does at each start, dragonboat refuses to start or starts on an empty directory. No
// option turns that off, so this file moves the data to the new name before the engine opens.

// statusFile is dragonboat's record of the machine that a data directory belongs to. It holds a checksum of
// statusHashBytes, and then a raftpb.RaftDataStatus.
const (
	statusFile      = "dragonboat.ds"
	statusHashBytes = 8
)

// AdoptHostname moves dragonboat's data in dir, a NodeHostDir or WALDir, to this machine's present hostname. It returns
// the former name, or "" if the name is unchanged or the directory was never used.
//
// The caller must hold the lock of the data directory, and call it before NewNodeHost. After a crash or an error, the
// data are unchanged or partly moved, and the next call completes the move. An error says what an operator has to
// check.
func AdoptHostname(dir string) (former string, err error) {
	hostname, err := os.Hostname()
	if err != nil {
		return "", fmt.Errorf("adopt hostname: %w", err)
	}
	return adoptHostname(dir, hostname)
}

func adoptHostname(dir, hostname string) (former string, err error) {
	if err := checkHostname(hostname); err != nil {
		return "", err
	}
	path := filepath.Join(dir, statusFile)
	status, err := readStatus(path)
	if errors.Is(err, fs.ErrNotExist) {
		return "", nil
	}
	if err != nil {
		return "", err
	}
	// The comparison is case-sensitive. Dragonboat ignores the case in its record, but not in the directory's name.
	if status.Hostname == "" || status.Hostname == hostname {
		return "", nil
	}
	// The data move before the record changes. In the other order, a crash between the steps would give the engine an
	// empty directory under a name that it trusts.
	former = status.Hostname
	if err := moveHostDir(dir, former, hostname); err != nil {
		return "", err
	}
	status.Hostname = hostname
	if err := writeStatus(path, status); err != nil {
		return "", err
	}
	return former, nil
}

// checkHostname refuses a name that is not a single path element. Dragonboat panics on an empty name.
func checkHostname(name string) error {
	if name != filepath.Base(name) || name == "." || name == ".." {
		return fmt.Errorf("adopt hostname: %q cannot be a directory name: give this machine a hostname", name)
	}
	return nil
}

// moveHostDir renames <dir>/<from> to <dir>/<to>, durably. If only <to> exists, an earlier call has renamed it.
func moveHostDir(dir, from, to string) error {
	if err := checkHostname(from); err != nil {
		return err
	}
	oldPath, newPath := filepath.Join(dir, from), filepath.Join(dir, to)
	hasOld, err := datadir.Exists(oldPath)
	if err != nil {
		return err
	}
	hasNew, err := datadir.Exists(newPath)
	if err != nil {
		return err
	}
	switch {
	case hasOld && hasNew && !sameEntry(oldPath, newPath):
		return fmt.Errorf("adopt hostname: both %s and %s exist, and %s names the first: "+
			"move away the one that is left over from a failed start", oldPath, newPath, statusFile)
	case !hasOld && !hasNew:
		return fmt.Errorf("adopt hostname: %s says that the data are in %s, which does not exist: "+
			"restore it, or replace this host with a fresh one", statusFile, oldPath)
	case hasOld:
		if err := os.Rename(oldPath, newPath); err != nil {
			return fmt.Errorf("adopt hostname: %w", err)
		}
	}
	// The sync is needed even if an earlier call has renamed the directory, because that call may have died before its
	// sync.
	return datadir.SyncDirectory(dir)
}

// sameEntry reports whether two paths are one name to the file system, as Mac.local and mac.local are on macOS.
func sameEntry(a, b string) bool {
	x, errA := os.Lstat(a)
	y, errB := os.Lstat(b)
	return errA == nil && errB == nil && os.SameFile(x, y)
}

func readStatus(path string) (raftpb.RaftDataStatus, error) {
	var status raftpb.RaftDataStatus
	data, err := readFlagFile(path)
	if err != nil {
		return status, fmt.Errorf("adopt hostname: %w", err)
	}
	if err := status.Unmarshal(data[statusHashBytes:]); err != nil {
		return status, fmt.Errorf("adopt hostname: decode %s: %w", path, err)
	}
	return status, nil
}

// writeStatus replaces the record at path, durably and atomically.
func writeStatus(path string, status raftpb.RaftDataStatus) error {
	body, err := status.Marshal()
	if err != nil {
		return fmt.Errorf("adopt hostname: encode %s: %w", path, err)
	}
	next := path + ".next"
	if err := datadir.WriteSynced(next, append(statusHash(body), body...)); err != nil {
		return fmt.Errorf("adopt hostname: %w", err)
	}
	if err := os.Rename(next, path); err != nil {
		return fmt.Errorf("adopt hostname: %w", err)
	}
	return datadir.SyncDirectory(filepath.Dir(path))
}

// statusHash is the engine's checksum of a file such as statusFile: the second half of the body's MD5.
func statusHash(body []byte) []byte {
	sum := md5.Sum(body)
	return append([]byte(nil), sum[len(sum)-statusHashBytes:]...)
}
