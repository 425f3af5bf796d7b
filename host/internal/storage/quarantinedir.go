package storage

import (
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/tierq/tierq/host/internal/datadir"
	"github.com/tierq/tierq/queue"
)

// The file names and size limits of the quarantine directory (host/FORMAT.md#quarantine).
const (
	quarantineDirName = "quarantine"
	standingFile      = "mark.json"
	evidenceFile      = "evidence.json"
	markVersion       = 1

	maxStandingBytes   = 4 << 10
	MaxEvidenceBytes   = 32 << 20
	maxQuarantineBytes = 64 << 20
)

// storedStanding is the content of a standingFile. The order of the fields is part of the format.
type storedStanding struct {
	Version     int    `json:"version"`
	Quarantined bool   `json:"quarantined"`
	Heal        bool   `json:"heal"`
	Disputed    bool   `json:"disputed"`
	Unproven    bool   `json:"unproven,omitempty"`
	Serving     uint64 `json:"serving"`
	Index       uint64 `json:"index"`
	Reason      string `json:"reason"`
	Checksum    uint32 `json:"checksum"`
}

func (m storedStanding) bytes() []byte {
	b, _ := json.Marshal(m) // numbers, booleans and strings always encode
	return b
}

func (m storedStanding) sum() uint32 {
	m.Checksum = 0
	return crc32.Checksum(m.bytes(), crc32.MakeTable(crc32.Castagnoli))
}

func encodeStanding(s Standing) []byte {
	m := storedStanding{
		Version: markVersion, Quarantined: s.Quarantined, Heal: s.Heal, Disputed: s.Disputed, Unproven: s.Unproven,
		Serving: uint64(s.Serving), Index: s.Index, Reason: s.Reason,
	}
	m.Checksum = m.sum()
	return append(m.bytes(), '\n')
}

func decodeStanding(b []byte) (Standing, error) {
	var m storedStanding
	switch err := json.Unmarshal(b, &m); {
	case err != nil:
		return Standing{}, err
	case m.Version != markVersion:
		return Standing{}, fmt.Errorf("version %d is unknown", m.Version)
	case m.Checksum != m.sum():
		return Standing{}, errors.New("the checksum is wrong")
	case m.Quarantined && m.Disputed, m.Unproven == (m.Quarantined || m.Disputed):
		return Standing{}, errors.New("a replica is either quarantined, disputed or unproven")
	}
	return Standing{
		Quarantined: m.Quarantined, Heal: m.Heal, Disputed: m.Disputed, Unproven: m.Unproven,
		Serving: queue.ReplicaID(m.Serving), Index: m.Index, Reason: CleanReason(m.Reason),
	}, nil
}

// quarantineDir is the folder that keeps a host's standings across restarts. Each suspect replica has a mark file with
// its standing, and may have a file with evidence of how it differs. Safe for concurrent use.
type quarantineDir struct {
	path     string
	maxBytes int64

	mu sync.Mutex // serializes changes
}

func newQuarantineDir(dataDir string) *quarantineDir {
	return &quarantineDir{path: filepath.Join(dataDir, quarantineDirName), maxBytes: maxQuarantineBytes}
}

func (d *quarantineDir) of(key datadir.ReplicaKey) string {
	return filepath.Join(d.path, fmt.Sprintf("%d-%d", key.Shard, key.Replica))
}

// replicas lists the replicas that have a directory. Other names are ignored.
func (d *quarantineDir) replicas() (keys []datadir.ReplicaKey, err error) {
	entries, err := os.ReadDir(d.path)
	if isAbsent(err) {
		return nil, nil
	}
	for _, e := range entries {
		var key datadir.ReplicaKey
		_, err := fmt.Sscanf(e.Name(), "%d-%d", &key.Shard, &key.Replica)
		if err == nil && filepath.Base(d.of(key)) == e.Name() {
			keys = append(keys, key)
		}
	}
	return keys, err
}

// standing returns the standing that is stored for a replica. If its file cannot be read, the replica counts as
// quarantined.
func (d *quarantineDir) standing(key datadir.ReplicaKey) (s Standing) {
	b, err := readAtMost(filepath.Join(d.of(key), standingFile), maxStandingBytes)
	if isAbsent(err) {
		return Standing{}
	}
	if err == nil {
		s, err = decodeStanding(b)
	}
	if err != nil {
		return Standing{Quarantined: true, Reason: CleanReason("the replica's mark cannot be read: " + err.Error())}
	}
	return s
}

// saveStanding stores a standing, durably.
func (d *quarantineDir) saveStanding(key datadir.ReplicaKey, s Standing) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	err := d.writeLocked(key, standingFile, encodeStanding(s))
	if err == nil || !s.Quarantined {
		return err
	}
	// The write has failed, perhaps on a full disk, where an empty file usually still fits. An empty file cannot be
	// decoded, and so also keeps the replica quarantined after a restart.
	if !d.standing(key).Quarantined {
		_ = datadir.WriteSynced(filepath.Join(d.of(key), standingFile), nil)
		_ = datadir.SyncDirectory(d.of(key))
	}
	return err
}

func (d *quarantineDir) writeLocked(key datadir.ReplicaKey, name string, b []byte) error {
	if err := datadir.MakeDirectory(d.of(key)); err != nil {
		return err
	}
	path := filepath.Join(d.of(key), name)
	err := datadir.ReplaceFile(path, b)
	if err != nil {
		_ = os.Remove(path + ".next") // If this fails too, the next start removes the temporary file.
	}
	return err
}

// remove removes one of a replica's files, durably, and the replica's directory with the last file.
func (d *quarantineDir) remove(key datadir.ReplicaKey, name string) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.removeLocked(key, name)
}

func (d *quarantineDir) removeLocked(key datadir.ReplicaKey, name string) error {
	err := os.Remove(filepath.Join(d.of(key), name))
	if isAbsent(err) {
		return nil
	}
	if err != nil {
		return err
	}
	err = datadir.SyncDirectory(d.of(key))
	_ = os.Remove(d.of(key)) // fails while the directory has a file
	return err
}

// storedEvidence describes one evidence file.
type storedEvidence struct {
	key     datadir.ReplicaKey
	bytes   int64
	written time.Time
}

// evidenceOf lists the evidence of some replicas, oldest first.
func (d *quarantineDir) evidenceOf(keys []datadir.ReplicaKey) (list []storedEvidence) {
	for _, key := range keys {
		if info, err := os.Stat(filepath.Join(d.of(key), evidenceFile)); err == nil {
			list = append(list, storedEvidence{key, info.Size(), info.ModTime()})
		}
	}
	slices.SortStableFunc(list, func(a, b storedEvidence) int { return a.written.Compare(b.written) })
	return list
}

// saveEvidence replaces a replica's evidence. It removes the oldest evidence first, so that the folder stays within its
// limit during the write.
func (d *quarantineDir) saveEvidence(key datadir.ReplicaKey, data []byte) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	keys, err := d.replicas()
	if err != nil {
		return err
	}
	list, written := d.evidenceOf(keys), time.Now()
	total := int64(len(data) + (len(keys)+1)*maxStandingBytes)
	for _, e := range list {
		total += e.bytes
		if next := e.written.Add(time.Millisecond); next.After(written) {
			written = next // the order must survive a clock that is coarse, or was set back
		}
	}
	for ; total > d.maxBytes && len(list) > 0; list = list[1:] {
		if err := d.removeLocked(list[0].key, evidenceFile); err != nil {
			return err
		}
		total -= list[0].bytes
	}
	if err := d.writeLocked(key, evidenceFile, data); err != nil {
		return err
	}
	return os.Chtimes(filepath.Join(d.of(key), evidenceFile), written, written)
}

// evidence returns a shard's newest evidence, or nil.
func (d *quarantineDir) evidence(shard uint64) ([]byte, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	keys, err := d.replicas()
	list := d.evidenceOf(slices.DeleteFunc(keys, func(key datadir.ReplicaKey) bool { return key.Shard != shard }))
	if err != nil || len(list) == 0 {
		return nil, err
	}
	return readAtMost(filepath.Join(d.of(list[len(list)-1].key), evidenceFile), MaxEvidenceBytes)
}

func isAbsent(err error) bool {
	return errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ENOTDIR)
}

func readAtMost(path string, maxBytes int64) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer func() { _ = f.Close() }()
	b, err := io.ReadAll(io.LimitReader(f, maxBytes+1))
	if int64(len(b)) > maxBytes {
		return nil, fmt.Errorf("%s has more than %d bytes", path, maxBytes)
	}
	return b, err
}
