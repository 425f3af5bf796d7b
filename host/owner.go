package host

import (
	"os"
	"path/filepath"

	"github.com/tierq/tierq/host/catalog"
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
	for _, name := range []string{identityFile, raftDir, walDir, stateDir, journalFile} {
		found, _ := exists(filepath.Join(dir, name))
		used = used || found
	}
	id, err := readIdentity(dir)
	if err != nil {
		return o, used
	}
	o.HostID = id.HostID
	if raw, err := os.ReadFile(filepath.Join(dir, catalogFile)); err == nil {
		if v, err := catalog.DecodeView(raw); err == nil {
			self, _ := v.Host(id.HostID)
			o.Domain = self.Domain
		}
	}
	return o, true
}
