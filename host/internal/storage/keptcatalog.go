package storage

import (
	"cmp"
	"errors"
	"os"
	"path/filepath"
	"slices"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/host/internal/datadir"
)

const (
	// keptCatalogFile has the state of a catalog's replica that was found to differ. No host ever reads it.
	keptCatalogFile = "catalog.kept"
	// maxKeptCatalogs is for how many of its replicas a host keeps that file.
	maxKeptCatalogs = 3
)

// KeepCatalog stores the state of a replica of the catalog for inspection, durably, and returns the file's path. The
// file outlives the replica, until the host keeps maxKeptCatalogs newer ones.
func (v *Verdicts) KeepCatalog(key datadir.ReplicaKey, view *catalog.View) (path string, err error) {
	d := v.dir
	d.mu.Lock()
	defer d.mu.Unlock()
	if err := d.writeLocked(key, keptCatalogFile, catalog.EncodeView(view)); err != nil {
		return "", err
	}
	keys, err := d.replicas()
	keys = slices.DeleteFunc(keys, func(k datadir.ReplicaKey) bool { return !v.KeepsCatalog(k) })
	slices.SortFunc(keys, func(a, b datadir.ReplicaKey) int { return cmp.Compare(b.Replica, a.Replica) })
	for _, old := range keys[min(len(keys), maxKeptCatalogs):] {
		err = errors.Join(err, d.removeLocked(old, keptCatalogFile))
	}
	return filepath.Join(d.of(key), keptCatalogFile), err
}

// KeepsCatalog says whether KeepCatalog has stored a replica's state.
func (v *Verdicts) KeepsCatalog(key datadir.ReplicaKey) bool {
	_, err := os.Stat(filepath.Join(v.dir.of(key), keptCatalogFile))
	return err == nil
}
