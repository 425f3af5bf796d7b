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

// The engine keeps its data in <dir>/<hostname>/…, records that hostname in <dir>/dragonboat.ds, and refuses
// to start, or starts on an empty directory, once the machine has another name: a container's has one at each
// start. It has no option for it, so the data are moved to the new name before the engine looks.

// statusFile is the engine's record of what a data directory belongs to: statusHashBytes of a checksum, then a
// raftpb.RaftDataStatus.
const (
	statusFile      = "dragonboat.ds"
	statusHashBytes = 8
)

// AdoptHostname makes the engine's data in dir, a NodeHostDir or WALDir, those of this machine's present
// hostname. It returns the name that they were kept under if that was another one, else "", also for a
// directory that the engine has never used.
//
// The caller must hold the lock of the data directory, and call it before NewNodeHost. A crash in the middle
// leaves a directory that the next call completes. On an error the data are as they were, or half way to where
// the next call takes them; the error says what an operator has to look at.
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
	// Exactly: the engine forgives another case in the record, and then opens a directory of that case.
	if status.Hostname == "" || status.Hostname == hostname {
		return "", nil
	}
	// The data move first. If the record did, a crash before the move would give the engine an empty directory
	// under a name that it has no reason to doubt.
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

// checkHostname refuses a name that cannot be one directory's; the engine panics on an empty one.
func checkHostname(name string) error {
	if name != filepath.Base(name) || name == "." || name == ".." {
		return fmt.Errorf("adopt hostname: %q cannot be a directory name: give this machine a hostname", name)
	}
	return nil
}

// moveHostDir renames <dir>/<from> to <dir>/<to>, durably. That only <to> exists means that an earlier call
// did it.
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
		return fmt.Errorf("adopt hostname: both %s and %s exist, and %s names the first: move away the one that is left over from a failed start", oldPath, newPath, statusFile)
	case !hasOld && !hasNew:
		return fmt.Errorf("adopt hostname: %s says that the data are in %s, which does not exist: restore it, or replace this host with a fresh one", statusFile, oldPath)
	case hasOld:
		if err := os.Rename(oldPath, newPath); err != nil {
			return fmt.Errorf("adopt hostname: %w", err)
		}
	}
	// Also when an earlier call renamed: it may have died before its sync.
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

// writeStatus replaces the record at path, durably: after a crash there is the old one or the new one, whole.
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

// statusHash is the engine's checksum of a flag file: the second half of the body's MD5.
func statusHash(body []byte) []byte {
	sum := md5.Sum(body)
	return append([]byte(nil), sum[len(sum)-statusHashBytes:]...)
}
