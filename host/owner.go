package host

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/host/internal/datadir"
)

// Owner is the host whose data a directory holds.
type Owner struct {
	// HostID is 0 if the directory's identity cannot be read.
	HostID uint64
	// Domain is the failure domain that the host has last registered; empty if the directory does not say.
	Domain string
}

// OwnerOf reports whether dir holds a host's data, and whose. It takes no lock and changes nothing.
func OwnerOf(dir string) (o Owner, used bool) {
	hasIdentity, _ := datadir.Exists(filepath.Join(dir, datadir.IdentityFile))
	hasData, _ := datadir.HasData(dir)
	id, err := datadir.ReadIdentity(dir)
	if err != nil {
		return o, hasIdentity || hasData
	}
	o.HostID = id.HostID()
	if raw, err := os.ReadFile(filepath.Join(dir, datadir.CatalogFile)); err == nil {
		if v, err := catalog.DecodeView(raw); err == nil {
			self, _ := v.Host(id.HostID())
			o.Domain = self.Domain
		}
	}
	return o, true
}

// KnownHosts returns the fleet's hosts as a data directory last recorded them; none for a new directory. It takes no
// lock and changes nothing.
func KnownHosts(dataDir string) ([]catalog.Host, error) {
	b, err := os.ReadFile(filepath.Join(dataDir, datadir.CatalogFile))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("read the copy of the catalog: %w", err)
	}
	v, err := catalog.DecodeView(b)
	if err != nil {
		return nil, nil // Open warns of a damaged copy, and does without.
	}
	return v.Hosts(), nil
}

// AgeAtStart returns how long the host of a data directory had been in its fleet at its last start: the time from the
// last write of its identity to that of its lock. Both times are the file system's, whose clock may be another one.
func AgeAtStart(dir string) (time.Duration, error) {
	joined, err := os.Stat(filepath.Join(dir, datadir.IdentityFile))
	if err != nil {
		return 0, err
	}
	started, err := os.Stat(filepath.Join(dir, datadir.LockFile))
	if err != nil {
		return 0, err
	}
	return max(started.ModTime().Sub(joined.ModTime()), 0), nil
}
