package backup

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
)

// PruneOptions say what Prune removes.
type PruneOptions struct {
	// Keep is the number of backups that stay, from 1 to MaxKeep.
	Keep int
	// DryRun removes nothing.
	DryRun bool
	// Note is told why a backup is not removed. It may be nil.
	Note func(text string)
}

// Prune removes old backups from a directory of Fleet.Run without saving a new one, and returns their directories. It
// prunes the fleet whose backup LatestLink names, or else the only fleet there, and keeps the backup of that link.
func Prune(dir string, o PruneOptions) (removed []string, _ error) {
	if err := checkSeries(dir, o.Keep); err != nil {
		return nil, err
	}
	if _, err := fleetIn(dir); err != nil { // A wrong directory must not get a lock file.
		return nil, err
	}
	if !o.DryRun {
		lock, err := lockSeries(dir)
		if err != nil {
			return nil, err
		}
		defer lock.Close()
	}
	fleet, err := fleetIn(dir)
	if err != nil {
		return nil, err
	}
	s := series{dir: dir, fleet: fleet, notef: Fleet{Note: o.Note}.notef}
	members, err := s.members()
	if err != nil {
		return nil, err
	}
	names := s.surplus(members, o.Keep)
	for _, m := range members {
		if m.unfinished() {
			names = append(names, m.name)
		}
	}
	latest, _ := os.Readlink(s.path(LatestLink))
	for _, name := range names {
		if name != filepath.Base(latest) && (o.DryRun || s.remove(name)) {
			removed = append(removed, s.path(name))
		}
	}
	return removed, nil
}

// fleetIn returns the fleet that Prune works on.
func fleetIn(dir string) (string, error) {
	if m, err := Open(filepath.Join(dir, LatestLink)); err == nil {
		return m.Fleet, nil
	}
	entries, err := os.ReadDir(dir)
	if err != nil {
		return "", err
	}
	var fleets []string
	for _, e := range entries {
		if !e.IsDir() || !runName.MatchString(e.Name()) {
			continue
		}
		if m, err := Open(filepath.Join(dir, e.Name())); err == nil && !slices.Contains(fleets, m.Fleet) {
			fleets = append(fleets, m.Fleet)
		}
	}
	switch len(fleets) {
	case 0:
		return "", fmt.Errorf("%s: no backup of a scheduled run: %w", dir, fs.ErrNotExist)
	case 1:
		return fleets[0], nil
	}
	return "", fmt.Errorf("%s has backups of %d fleets, and no link %s that names one: point that link to the newest "+
		"backup of the fleet to prune", dir, len(fleets), LatestLink)
}
