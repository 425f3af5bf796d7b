// Package datadir keeps the files that a host writes into its data directory beside the log and the store: the lock,
// the identity, the crash file and the journal of replicas. host/FORMAT.md has their formats.
package datadir

import (
	"fmt"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// The entries of a data directory. Part of the format.
const (
	RaftDir      = "raft"          // the engine's own: snapshots, and a stock log
	LogDir       = "wal"           // the Raft log
	StoreDir     = "state"         // the store of the full replicas
	EvidenceDir  = "evidence"      // entries that could not be applied
	CatalogFile  = "catalog.copy"  // the catalog as this host last saw it
	IdentityFile = "identity.json" // whose data the directory holds
	IssuerFile   = "issuers.json"  // the last keys of the OIDC issuers
	LineageFile  = "lineage.json"  // the runs of this host, and the points of the other hosts
	ReserveFile  = "reserve"       // holds room for a start on a full disk
	SuspectFile  = "wal.suspect"   // the running log has met damage, so the next start verifies the whole log
	LockFile     = "LOCK"          // held while a process uses the directory

	journalFile   = "replicas.journal"
	probeFile     = "probe"          // is written to time an idle disk
	placeFile     = "place"          // where the directory was at the last start
	crashFile     = "crash.log"      // the runtime's output if the process panics
	lastCrashFile = "crash.last.log" // the crashFile of the last process that panicked
)

// HasData says whether dir holds a log, a store or a journal.
func HasData(dir string) (bool, error) {
	for _, name := range []string{RaftDir, LogDir, StoreDir, journalFile} {
		if found, err := Exists(filepath.Join(dir, name)); found || err != nil {
			return found, err
		}
	}
	return false, nil
}

// Moved says whether dir is new, or is elsewhere than at its last Settle. A directory that has moved may be a copy.
func Moved(dir string) (bool, error) {
	here, err := placeOf(dir)
	if err != nil {
		return false, err
	}
	last, err := os.ReadFile(filepath.Join(dir, placeFile))
	return err != nil || string(last) != here, nil
}

// Settle records where dir is now.
func Settle(dir string) error {
	here, err := placeOf(dir)
	if err != nil {
		return err
	}
	return ReplaceFile(filepath.Join(dir, placeFile), []byte(here))
}

// placeOf names a directory on its machine: a line with the machine's name and the directory's device and inode.
func placeOf(dir string) (string, error) {
	var st unix.Stat_t
	if err := unix.Stat(dir, &st); err != nil {
		return "", fmt.Errorf("look at the data directory %s: %w", dir, err)
	}
	name, err := os.Hostname()
	if err != nil {
		return "", fmt.Errorf("the machine's name: %w", err)
	}
	return fmt.Sprintf("1 %q %d %d\n", name, st.Dev, st.Ino), nil
}
