package datadir

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"

	"github.com/tierq/tierq/internal/fsync"
)

// Step is an event in the life of a replica on this host. Part of the format; do not renumber.
type Step uint8

const (
	// StepBorn: this host is about to claim the replica's first start, under a nonce. Durable before the claim.
	StepBorn Step = 1
	// StepStarting: StartReplica is about to be called. The step is not synced, because it only has to outlive a
	// panic of the process.
	StepStarting Step = 2
	// StepStarted: StartReplica returned; the replica has data here from now on. Durable.
	StepStarted Step = 3
	// StepRemoving: the data are about to be removed and the replica never starts again. Durable.
	StepRemoving Step = 4
	// StepRemoved: the data are removed. Durable.
	StepRemoved Step = 5
	// StepLost: the replica had been started and its data are not here. Durable.
	StepLost Step = 6
	// StepUp: a start that was not the first returned. The step takes back StepStarting, and is not synced.
	StepUp Step = 7
	// stepPanicked: a start ended the process by a panic. The next process writes this step.
	stepPanicked Step = 8
)

// ReplicaKey names a replica.
type ReplicaKey struct{ Shard, Replica uint64 }

// ReplicaRecord is what the journal says of a replica.
type ReplicaRecord struct {
	Nonce    uint64 // of its claim
	Begun    bool   // the replica has been started at least once
	Starts   int    // starts that ended the process by a panic, in a row
	starting bool   // a start is under way
	Removing bool
	Removed  bool
	Lost     bool
}

// A record in the file, big-endian: kind u8, shard u64, replica u64, value u64, CRC-32C of these u32. The value is
// the nonce in StepBorn, and attests a durable size in every other step.
const journalRecordBytes = 1 + 8 + 8 + 8 + 4

// sectorBytes is the smallest unit that a disk writes whole or not at all.
const sectorBytes = 512

var journalMagic = []byte("TQREPL\x00\x01")

// Journal records, on this host's disk, what the catalog cannot know in time: which replicas have been started here,
// and which start is under way. Safe for concurrent use.
type Journal struct {
	path string

	// Lock order: recording, syncMu, mu.
	recording sync.RWMutex // held for reading from a record's write to its effect, and for writing by Shorten
	syncMu    sync.Mutex
	synced    atomic.Int64 // the size that is durable; read without syncMu

	mu       sync.Mutex
	f        appendFile
	size     int64 // of its whole records
	torn     error // the file ends in a part of a record that could not be taken away
	replicas map[ReplicaKey]ReplicaRecord
}

// appendFile is what the journal needs of its file, which is opened for appending.
type appendFile interface {
	io.WriteCloser
	Sync() error
	Truncate(size int64) error
}

// OpenJournal reads the journal of a data directory, drops what a crash has left unwritten, and rewrites it in its
// shortest form. A start that was under way when the last process ended counts against its replica only if that process
// panicked.
func OpenJournal(dir string, panicked bool) (*Journal, error) {
	path := filepath.Join(dir, journalFile)
	b, err := os.ReadFile(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("read the journal of replicas: %w", err)
	}
	j := &Journal{path: path, replicas: make(map[ReplicaKey]ReplicaRecord)}
	if err := j.load(path, b); err != nil {
		return nil, err
	}
	j.judgeStarts(panicked)
	whole := j.encode()
	if err := ReplaceFile(path, whole); err != nil {
		return nil, fmt.Errorf("write the journal of replicas: %w", err)
	}
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_APPEND|syscall.O_NOFOLLOW, 0)
	if err != nil {
		return nil, fmt.Errorf("open the journal of replicas: %w", err)
	}
	j.f, j.size = f, int64(len(whole))
	j.synced.Store(j.size)
	return j, nil
}

// load applies the valid records of b. It skips the bad records that a crash can leave: the last one, and those that
// look unwritten and are not known to have been durable. Any other bad record is corruption.
func (j *Journal) load(path string, b []byte) error {
	if len(b) == 0 {
		return nil
	}
	if !bytes.HasPrefix(b, journalMagic) {
		return fmt.Errorf("%s is not a journal that this binary knows", path)
	}
	var bad []int
	var durable uint64
	for at := len(journalMagic); at+journalRecordBytes <= len(b); at += journalRecordBytes {
		r := b[at : at+journalRecordBytes]
		if crc32.Checksum(r[:25], crcTable) == binary.BigEndian.Uint32(r[25:]) {
			j.apply(r)
			durable = max(durable, attestedSize(r, at))
		} else if at+2*journalRecordBytes <= len(b) {
			bad = append(bad, at)
		}
	}
	for _, at := range bad {
		if uint64(at) < durable || !looksUnwritten(b, at) {
			return fmt.Errorf("%s: the record at offset %d does not match its checksum: restore the file, or "+
				"replace this host with a fresh one", path, at)
		}
	}
	return nil
}

// attestedSize returns how much of the file was durable according to the valid record r at an offset.
func attestedSize(r []byte, at int) uint64 {
	value := binary.BigEndian.Uint64(r[17:])
	switch {
	case Step(r[0]) == StepBorn:
		return 0
	case value&1 == 1: // An older version repeats the nonce here, and only in a rewritten file.
		return uint64(at + journalRecordBytes)
	}
	return value >> 1
}

// looksUnwritten says whether a sector has only zeros from its part of the record at an offset to its end, or to the
// end of the file. A power loss leaves that if the file's size has reached the disk before its data.
func looksUnwritten(b []byte, at int) bool {
	for from := at; from < at+journalRecordBytes; {
		to := from - from%sectorBytes + sectorBytes
		if len(bytes.TrimLeft(b[from:min(to, len(b))], "\x00")) == 0 {
			return true
		}
		from = to
	}
	return false
}

func (j *Journal) apply(r []byte) {
	key := ReplicaKey{binary.BigEndian.Uint64(r[1:]), binary.BigEndian.Uint64(r[9:])}
	j.step(key, Step(r[0]), binary.BigEndian.Uint64(r[17:]))
}

// step applies one record to the replica's state.
func (j *Journal) step(key ReplicaKey, s Step, nonce uint64) {
	r := j.replicas[key]
	switch s {
	case StepBorn:
		r.Nonce = nonce
	case StepStarting:
		r.starting = true
	case stepPanicked:
		r.Starts++
	case StepStarted:
		r.Begun, r.Starts, r.starting = true, 0, false
	case StepUp:
		r.Starts, r.starting = 0, false
	case StepRemoving:
		r.Removing = true
	case StepRemoved:
		r.Removed = true
	case StepLost:
		r.Lost = true
	}
	j.replicas[key] = r
}

// judgeStarts turns the starts that were under way into panics, or into nothing.
func (j *Journal) judgeStarts(panicked bool) {
	for key, r := range j.replicas {
		if r.starting && panicked {
			r.Starts++
		}
		r.starting = false
		j.replicas[key] = r
	}
}

// encode returns the shortest journal with the same meaning. Its records attest its whole size, because the file is
// synced before it gets its name.
func (j *Journal) encode() []byte {
	type keyedStep struct {
		key  ReplicaKey
		step Step
	}
	var steps []keyedStep
	for key, r := range j.replicas {
		add := func(s Step) { steps = append(steps, keyedStep{key, s}) }
		if r.Nonce != 0 {
			add(StepBorn)
		}
		if r.Begun {
			add(StepStarted)
		}
		for range r.Starts {
			add(stepPanicked)
		}
		if r.starting {
			add(StepStarting)
		}
		if r.Removing {
			add(StepRemoving)
		}
		if r.Removed {
			add(StepRemoved)
		}
		if r.Lost {
			add(StepLost)
		}
	}
	b, size := bytes.Clone(journalMagic), int64(len(journalMagic)+len(steps)*journalRecordBytes)
	for _, s := range steps {
		b = appendJournalRecord(b, s.key, s.step, valueOf(s.step, j.replicas[s.key].Nonce, size))
	}
	return b
}

// valueOf returns the value of a record. A durable size is doubled, so that it differs from every nonce, which is odd.
func valueOf(s Step, nonce uint64, durable int64) uint64 {
	if s == StepBorn {
		return nonce
	}
	return uint64(durable) << 1
}

func appendJournalRecord(b []byte, key ReplicaKey, s Step, value uint64) []byte {
	at := len(b)
	b = append(b, byte(s))
	b = binary.BigEndian.AppendUint64(b, key.Shard)
	b = binary.BigEndian.AppendUint64(b, key.Replica)
	b = binary.BigEndian.AppendUint64(b, value)
	return binary.BigEndian.AppendUint32(b, crc32.Checksum(b[at:], crcTable))
}

// append writes a whole record or nothing. A full disk may take a part, which would make all later records unreadable.
func (j *Journal) append(record []byte) error {
	if j.torn != nil {
		return j.torn
	}
	n, err := j.f.Write(record)
	if err == nil {
		j.size += int64(len(record))
		return nil
	}
	if n > 0 {
		if terr := j.f.Truncate(j.size); terr != nil {
			j.torn = errors.Join(err, terr)
		}
	}
	return err
}

// Record writes a step. Only StepBorn uses the nonce. Every step but StepStarting and StepUp is durable when Record
// returns.
func (j *Journal) Record(key ReplicaKey, s Step, nonce uint64) error {
	return j.record([]ReplicaKey{key}, s, func() uint64 { return nonce })
}

// Lose records StepLost for many replicas, with one sync.
func (j *Journal) Lose(keys []ReplicaKey) error {
	return j.record(keys, StepLost, func() uint64 { return 0 })
}

// record holds no lock during its sync that a start of another replica would wait for. Callers share their syncs.
func (j *Journal) record(keys []ReplicaKey, s Step, nonce func() uint64) error {
	j.recording.RLock() // first, because a durable size holds for one file only
	defer j.recording.RUnlock()
	var records []byte
	for _, key := range keys {
		records = appendJournalRecord(records, key, s, valueOf(s, nonce(), j.synced.Load()))
	}
	j.mu.Lock()
	err := j.append(records)
	end := j.size
	j.mu.Unlock()
	if err != nil {
		return fmt.Errorf("write the journal of replicas: %w", err)
	}
	if s != StepStarting && s != StepUp {
		j.syncTo(end)
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	for r := range slices.Chunk(records, journalRecordBytes) {
		j.apply(r)
	}
	return nil
}

func (j *Journal) syncTo(end int64) {
	j.syncMu.Lock()
	defer j.syncMu.Unlock()
	if j.synced.Load() >= end {
		return
	}
	j.mu.Lock()
	size := j.size
	j.mu.Unlock()
	if err := fsync.File(j.f); err != nil {
		// The file's content is unknown from here on.
		panic(fmt.Sprintf("FATAL: sync the journal of replicas: %v", err))
	}
	j.synced.Store(size)
}

// Where returns the replicas that pass a test, in no order. The test must not call the journal.
func (j *Journal) Where(test func(ReplicaKey, ReplicaRecord) bool) (keys []ReplicaKey) {
	j.mu.Lock()
	defer j.mu.Unlock()
	for key, r := range j.replicas {
		if test(key, r) {
			keys = append(keys, key)
		}
	}
	return keys
}

// Empty says whether the journal knows no replica.
func (j *Journal) Empty() bool {
	j.mu.Lock()
	defer j.mu.Unlock()
	return len(j.replicas) == 0
}

// Begun returns the replicas that were started here, and are neither lost nor removed.
func (j *Journal) Begun() []ReplicaKey {
	return j.Where(func(_ ReplicaKey, r ReplicaRecord) bool { return r.Begun && !r.Lost && !r.Removing })
}

// LoseAll records, durably, that no replica has a log here any more. A claim that led to no known start gets another
// Nonce: an older copy of the journal may have missed the start, and the catalog then refuses the new claim.
func (j *Journal) LoseAll() error {
	claimed := j.Where(func(_ ReplicaKey, r ReplicaRecord) bool {
		return r.Nonce != 0 && !r.Begun && !r.Lost && !r.Removing
	})
	return errors.Join(j.Lose(j.Begun()), j.record(claimed, StepBorn, func() uint64 { return rand.Uint64() | 1 }))
}

// Without returns the replicas of the gone shards that have no data here.
func (j *Journal) Without(gone func(shard uint64) bool) []ReplicaKey {
	return j.Where(func(key ReplicaKey, r ReplicaRecord) bool {
		return (r.Removed || r.Lost || !r.Begun) && gone(key.Shard)
	})
}

// Forget drops a replica of a shard that the catalog has forgotten. An outdated view cannot start the replica again,
// because the catalog refuses the claim. The file keeps the replica's records until Shorten.
func (j *Journal) Forget(key ReplicaKey) {
	j.mu.Lock()
	defer j.mu.Unlock()
	delete(j.replicas, key)
}

// journalSlack is the garbage that the file may hold beyond the size of its shortest form.
const journalSlack = 4 << 10

// Shorten rewrites the file if most of it is garbage. After an error the old file goes on.
func (j *Journal) Shorten() error {
	j.recording.Lock()
	defer j.recording.Unlock()
	j.mu.Lock()
	defer j.mu.Unlock()
	if j.size <= 4*journalRecordBytes*int64(len(j.replicas))+journalSlack { // A started replica has two records.
		return nil
	}
	whole := j.encode()
	if j.size <= 2*int64(len(whole))+journalSlack {
		return nil
	}
	// Both files are opened before the rename, so that a lack of descriptors cannot leave the journal without a file.
	next := j.path + ".next"
	if err := WriteSynced(next, whole); err != nil {
		return fmt.Errorf("write %s: %w", next, err)
	}
	dir, err := os.Open(filepath.Dir(j.path))
	if err != nil {
		return err
	}
	defer dir.Close()
	f, err := os.OpenFile(next, os.O_WRONLY|os.O_APPEND|syscall.O_NOFOLLOW, 0)
	if err != nil {
		return err
	}
	if err := os.Rename(next, j.path); err != nil {
		return errors.Join(err, f.Close())
	}
	if err := fsync.File(dir); err != nil {
		panic(fmt.Sprintf("FATAL: sync the directory of the journal of replicas: %v", err))
	}
	old := j.f
	j.f, j.size, j.torn = f, int64(len(whole)), nil
	j.synced.Store(j.size)
	return old.Close()
}

// Get returns what the journal says of a replica, which is the zero value for an unknown replica.
func (j *Journal) Get(key ReplicaKey) ReplicaRecord {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.replicas[key]
}

// Close closes the file.
func (j *Journal) Close() error { return j.f.Close() }
