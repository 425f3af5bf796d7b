package datadir

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sync/errgroup"
)

// makePrivate closes a data directory, and the host's entries in it, to other users. It refuses a link in the place of
// a file, because the host would overwrite the link's target. A link to a directory is allowed: an operator may keep
// the log on another disk that way. Entries that are not the host's stay as they are.
func makePrivate(dir string) error {
	if err := closeToOthers(dir); err != nil {
		return err
	}
	entries, err := os.ReadDir(dir)
	if err != nil {
		return err
	}
	for _, e := range entries {
		if !ownEntry(e.Name()) {
			continue
		}
		path := filepath.Join(dir, e.Name())
		err := refuseFileLinks(path, e)
		if err == nil {
			err = closeToOthers(path)
		}
		// A file can vanish if another host runs here. The lock reports that.
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}

func ownEntry(name string) bool {
	switch strings.TrimSuffix(name, ".next") {
	case LockFile, IdentityFile, placeFile, journalFile, CatalogFile, crashFile, lastCrashFile, ReserveFile,
		RaftDir, LogDir, StoreDir, EvidenceDir, LineageFile, SuspectFile, IssuerFile:
		return true
	}
	return strings.HasPrefix(name, StoreDir+".damaged-")
}

// closeToOthers removes the permissions of group and others. It leaves alone a directory that is shared on purpose, as
// /tmp is, and anything that this user may not change, such as the root of a mounted volume.
func closeToOthers(path string) error {
	info, err := os.Stat(path)
	if err != nil || info.Mode()&0o077 == 0 || info.Mode()&fs.ModeSticky != 0 {
		return err
	}
	err = os.Chmod(path, info.Mode()&^0o077)
	if errors.Is(err, fs.ErrPermission) || errors.Is(err, errors.ErrUnsupported) {
		return nil
	}
	return err
}

// refuseFileLinks looks at an entry and all below it for a link that leads to no directory.
func refuseFileLinks(path string, e fs.DirEntry) error {
	if err := refuseFileLink(path, e); err != nil || e.Type().IsRegular() {
		return err
	}
	var walkers errgroup.Group
	walkers.SetLimit(linkWalkers)
	return errors.Join(refuseFileLinksBelow(path, &walkers), walkers.Wait())
}

// linkWalkers read directories side by side. The engine has a directory for each replica, and after a boot each is a
// read from the disk.
const linkWalkers = 32

func refuseFileLinksBelow(dir string, walkers *errgroup.Group) error {
	entries, _ := os.ReadDir(dir) // lost+found, for example; the log and the store report what they cannot read
	for _, e := range entries {
		path := filepath.Join(dir, e.Name())
		err := refuseFileLink(path, e)
		if walk := func() error { return refuseFileLinksBelow(path, walkers) }; e.IsDir() && !walkers.TryGo(walk) {
			err = walk()
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func refuseFileLink(path string, e fs.DirEntry) error {
	if e.Type()&fs.ModeSymlink == 0 {
		return nil
	}
	if target, err := os.Stat(path); err == nil && target.IsDir() {
		return nil
	}
	return fmt.Errorf("%s is a link that leads to no directory, and a host writes no file through a link: "+
		"remove the link, or put its target there", path)
}
