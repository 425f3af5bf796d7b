package backup

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

const (
	// LatestLink names the newest good backup in a directory of Fleet.Run.
	LatestLink = "latest"

	lockFile = ".lock"
	// timeLayout has no colons, which some file systems and tools refuse.
	timeLayout = "2006-01-02T150405Z"
	// fleetDigits is how much of a fleet's id the name of a directory has.
	fleetDigits = 8
)

// ErrRunning is wrapped by the error of a Fleet.Run whose directory another run is writing to.
var ErrRunning = errors.New("another run is writing to the directory")

// runName matches TIME-FLEET-NUMBER, and that name with tempSuffix.
var runName = regexp.MustCompile(`^\d{4}-\d\d-\d\dT\d{6}Z-([0-9a-f]{8})-(\d{6,18})(?:\.tmp)?$`)

// series is the backups that Fleet.Run has made of one fleet in one directory (FORMAT.md). Their numbers give their
// order, because a clock may be wrong. Only the holder of the directory's lock may use a series.
type series struct {
	dir   string
	fleet string
	notef func(format string, args ...any)
}

// member is a directory of a series.
type member struct {
	name   string
	number uint64
}

// unfinished says that the directory was being written, or being removed.
func (m member) unfinished() bool { return strings.HasSuffix(m.name, tempSuffix) }

// lockSeries makes the directory and takes its lock, which ends with the returned file or with the process.
func lockSeries(dir string) (*os.File, error) {
	if err := os.MkdirAll(dir, 0o750); err != nil {
		return nil, err
	}
	path := filepath.Join(dir, lockFile)
	f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE|unix.O_NOFOLLOW, 0o644)
	if errors.Is(err, fs.ErrPermission) { // The file may be that of a run by root. Only NFS needs it to be writable.
		if readable, again := os.OpenFile(path, os.O_RDONLY|unix.O_NOFOLLOW, 0); again == nil {
			f, err = readable, nil
		}
	}
	if err != nil {
		return nil, err
	}
	if err = unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB); err == nil {
		return f, nil
	}
	if errors.Is(err, unix.EWOULDBLOCK) {
		err = ErrRunning
	}
	return nil, errors.Join(fmt.Errorf("lock %s: %w", path, err), f.Close())
}

func shortFleet(id string) string { return id[:min(len(id), fleetDigits)] }

func (s series) path(name string) string { return filepath.Join(s.dir, name) }

// members lists the series, newest first.
func (s series) members() (list []member, _ error) {
	entries, err := os.ReadDir(s.dir)
	for _, e := range entries {
		if parts := runName.FindStringSubmatch(e.Name()); e.IsDir() && parts != nil && parts[1] == shortFleet(s.fleet) {
			number, _ := strconv.ParseUint(parts[2], 10, 64) // 18 digits fit.
			list = append(list, member{e.Name(), number})
		}
	}
	slices.SortFunc(list, func(a, b member) int {
		return cmp.Or(cmp.Compare(b.number, a.number), cmp.Compare(b.name, a.name))
	})
	return list, err
}

// nextName names the backup that follows the members.
func (s series) nextName(members []member, now time.Time) string {
	number := uint64(1)
	if len(members) > 0 {
		number += members[0].number
	}
	return fmt.Sprintf("%s-%s-%06d", now.UTC().Format(timeLayout), shortFleet(s.fleet), number)
}

// removeUnfinished removes what interrupted runs have left.
func (s series) removeUnfinished(members []member) {
	for _, m := range members {
		if m.unfinished() {
			s.remove(m.name)
		}
	}
}

// base returns the directory of the newest backup with a readable manifest, or "".
func (s series) base(members []member) string {
	for _, m := range members {
		if m.unfinished() {
			continue
		}
		_, err := Open(s.path(m.name))
		if err == nil {
			return s.path(m.name)
		}
		s.notef("warning: an earlier backup cannot be read, and is not used as the base: %v", err)
	}
	return ""
}

// prune keeps the newest backups with a readable manifest, and removes all older ones. No backup needs another one.
func (s series) prune(members []member, keep int) (removed []string) {
	for _, name := range s.surplus(members, keep) {
		if s.remove(name) {
			removed = append(removed, s.path(name))
		}
	}
	return removed
}

// surplus names the backups that are older than the newest keep with a readable manifest.
func (s series) surplus(members []member, keep int) (names []string) {
	for _, m := range members {
		if m.unfinished() {
			continue
		}
		switch saved, err := Open(s.path(m.name)); {
		case err == nil && saved.Fleet != s.fleet: // Another fleet's id begins with the same digits.
		case keep > 0 && err == nil:
			keep--
		case keep == 0:
			names = append(names, m.name)
		}
	}
	return names
}

// remove removes a member, or says why it stays.
func (s series) remove(name string) bool {
	err := removeBackup(s.path(name))
	if err != nil {
		s.notef("warning: %s is not removed: %v", s.path(name), err)
	}
	return err == nil
}

// removeBackup removes a directory that holds nothing but the files of a save. The directory is renamed first, so
// that a crash leaves no part of a backup under the name of a whole one.
func removeBackup(dir string) error {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return err
	}
	for _, e := range entries {
		name := strings.TrimSuffix(e.Name(), tempSuffix)
		ofSave := name == ManifestFile || name == tokensFile || validFile(name) || validPackedFile(name) ||
			name != e.Name()
		if !ofSave || !e.Type().IsRegular() {
			return fmt.Errorf("it holds %s, which no backup has: move that away", e.Name())
		}
	}
	doomed := strings.TrimSuffix(dir, tempSuffix) + tempSuffix
	if doomed != dir {
		if err := os.Rename(dir, doomed); err != nil {
			return err
		}
	}
	return os.RemoveAll(doomed)
}

// checkLatest returns an error that wraps ErrLatest unless LatestLink is missing, leads to no backup, or leads to a
// backup of this fleet.
func (s series) checkLatest() error {
	link := s.path(LatestLink)
	if _, err := os.Stat(link); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	target, err := os.Readlink(link)
	if err != nil {
		return fmt.Errorf("%w, because %s is not a symbolic link: move it away", ErrLatest, link)
	}
	other := ""
	if m, err := Open(link); err == nil && m.Fleet != s.fleet {
		other = m.Fleet
	} else if parts := runName.FindStringSubmatch(filepath.Base(target)); parts != nil &&
		parts[1] != shortFleet(s.fleet) {
		other = parts[1]
	}
	if other == "" {
		return nil
	}
	return fmt.Errorf("%w, because it names the last backup of another fleet, %s: when you have restored that "+
		"backup or do not need it, remove the link %s; the other fleet's backups stay", ErrLatest, other, link)
}

// moveLatest points LatestLink to a member, atomically and durably.
func (s series) moveLatest(name string) error {
	next := s.path("." + LatestLink + tempSuffix)
	if err := removeFile(next); err != nil {
		return err
	}
	if err := os.Symlink(name, next); err != nil {
		return err
	}
	if err := os.Rename(next, s.path(LatestLink)); err != nil {
		return err
	}
	return syncDir(s.dir)
}

// pinned follows dir once if it is a link, so that a run which moves the link does not disturb a long read.
func pinned(dir string) string {
	if _, err := os.Readlink(filepath.Clean(dir)); err != nil {
		return dir
	}
	target, err := filepath.EvalSymlinks(dir)
	if err != nil {
		return dir
	}
	return target
}
