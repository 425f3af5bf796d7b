package datadir

import (
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/queue"
)

// The versions of a data directory. Part of the format.
const (
	identityVersion = 1
	// referencesVersion is that of a directory whose store may refer to bodies in the Raft log. An older binary would
	// cut those bodies from the log.
	referencesVersion = 2
)

// Identity says to which host and fleet a data directory belongs. The zero value knows no fleet. Safe for concurrent
// use.
type Identity struct {
	// mu orders the writers, and is held during their fsync. Readers take no lock, because the metrics page reads the
	// identity and must answer while a disk hangs.
	mu     sync.Mutex
	dir    string
	record atomic.Pointer[identityRecord]
}

// ReadIdentity returns the identity of a directory that has one. It changes nothing.
func ReadIdentity(dir string) (*Identity, error) {
	record, err := readIdentity(dir)
	i := &Identity{dir: dir}
	i.record.Store(&record)
	return i, err
}

// Open reads the identity of a directory, or writes that of a new directory. It refuses another host's directory.
func (i *Identity) Open(dir string, hostID uint64, role catalog.HostRole) error {
	id, err := readIdentity(dir)
	if errors.Is(err, fs.ErrNotExist) {
		id, err = identityRecord{Version: identityVersion, HostID: hostID, Role: role.String()}, checkUnused(dir)
	}
	switch {
	case err != nil:
		return err
	case id.HostID != hostID:
		return fmt.Errorf("data directory %s belongs to host %d, but this is host %d: use the directory of host %d, "+
			"or configure this host as %d", dir, id.HostID, hostID, hostID, id.HostID)
	case id.Role != role.String():
		return fmt.Errorf("data directory %s belongs to a %s host, but host %d is configured as %v: "+
			"a host never changes its role", dir, id.Role, hostID, role)
	case id.Incarnation == 0:
		id.Incarnation = rand.Uint64() | 1
		if err := writeIdentity(dir, id); err != nil {
			return err
		}
	}
	i.mu.Lock()
	defer i.mu.Unlock()
	i.dir = dir
	i.record.Store(&id)
	return nil
}

// checkUnused refuses a directory that holds data but has lost its identity.
func checkUnused(dir string) error {
	found, err := HasData(dir)
	if err != nil {
		return fmt.Errorf("look into the data directory: %w", err)
	}
	if found {
		return fmt.Errorf("data directory %s has data but no %s: restore that file, or replace this host with a "+
			"fresh one", dir, IdentityFile)
	}
	return nil
}

func (i *Identity) get() identityRecord {
	if record := i.record.Load(); record != nil {
		return *record
	}
	return identityRecord{}
}

// HostID returns the id of the directory's host.
func (i *Identity) HostID() uint64 { return i.get().HostID }

// Role returns the name of the host's catalog.HostRole.
func (i *Identity) Role() string { return i.get().Role }

// Incarnation returns the directory's random number. A host that comes back with another number has lost its data.
func (i *Identity) Incarnation() uint64 { return i.get().Incarnation }

// Fleet returns the fleet's id, or "" while the host knows no fleet.
func (i *Identity) Fleet() string { return i.get().Fleet }

// Members returns the catalog's members as they were when the fleet was formed; none before that.
func (i *Identity) Members() (members []catalog.Replica) {
	for _, m := range i.get().Catalog {
		members = append(members,
			catalog.Replica{ID: queue.ReplicaID(m.Replica), HostID: m.HostID, Birth: catalog.Birth(m.Birth)})
	}
	return members
}

// SetFleet records the fleet and the catalog's first members, durably. A fleet that is being formed has no id yet.
func (i *Identity) SetFleet(fleet string, members []catalog.Replica) error {
	i.mu.Lock()
	defer i.mu.Unlock()
	next := i.get()
	next.Fleet, next.Catalog = fleet, nil
	for _, r := range members {
		next.Catalog = append(next.Catalog,
			identityMember{Replica: uint64(r.ID), HostID: r.HostID, Birth: uint8(r.Birth)})
	}
	if err := writeIdentity(i.dir, next); err != nil {
		return err
	}
	i.record.Store(&next)
	return nil
}

// AllowsReferences reports whether AllowReferences has ever succeeded for the directory.
func (i *Identity) AllowsReferences() bool { return i.get().Version == referencesVersion }

// AllowReferences raises the directory's version, durably, so that older binaries refuse the directory.
func (i *Identity) AllowReferences() error {
	if i.AllowsReferences() {
		return nil
	}
	i.mu.Lock()
	defer i.mu.Unlock()
	next := i.get()
	next.Version = referencesVersion
	if err := writeIdentity(i.dir, next); err != nil {
		return err
	}
	i.record.Store(&next)
	return nil
}

// identityRecord is the content of the IdentityFile. The order of the fields is part of the format.
type identityRecord struct {
	Version int
	HostID  uint64
	Role    string
	Fleet   string
	// Incarnation is 0 in the directory of an older version, until Open.
	Incarnation uint64           `json:",omitempty"`
	Catalog     []identityMember `json:",omitempty"`
	Checksum    uint32           // CRC-32C of the same with Checksum 0
}

type identityMember struct {
	Replica uint64
	HostID  uint64
	Birth   uint8
}

var crcTable = crc32.MakeTable(crc32.Castagnoli)

func (id identityRecord) encode() ([]byte, error) {
	id.Checksum = 0
	b, err := json.Marshal(id)
	if err != nil {
		return nil, err
	}
	id.Checksum = crc32.Checksum(b, crcTable)
	return json.MarshalIndent(id, "", "  ")
}

func readIdentity(dir string) (identityRecord, error) {
	path := filepath.Join(dir, IdentityFile)
	b, err := os.ReadFile(path)
	if err != nil {
		return identityRecord{}, fmt.Errorf("read the host's identity: %w", err)
	}
	var id identityRecord
	if err := json.Unmarshal(b, &id); err != nil {
		return identityRecord{}, fmt.Errorf("%s is damaged, restore it: %w", path, err)
	}
	if id.Version != identityVersion && id.Version != referencesVersion {
		return identityRecord{}, fmt.Errorf("%s has version %d, which this binary does not know: upgrade",
			path, id.Version)
	}
	sum := id.Checksum
	id.Checksum = 0
	body, err := json.Marshal(id)
	if err != nil {
		return identityRecord{}, err
	}
	if crc32.Checksum(body, crcTable) != sum {
		return identityRecord{}, fmt.Errorf("%s does not match its checksum: restore it", path)
	}
	return id, nil
}

// writeIdentity replaces the identity, durably.
func writeIdentity(dir string, id identityRecord) error {
	b, err := id.encode()
	if err != nil {
		return fmt.Errorf("write the host's identity: %w", err)
	}
	return ReplaceFile(filepath.Join(dir, IdentityFile), append(b, '\n'))
}
