package backup

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"hash"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/tierq/tierq/internal/ctxtime"
	"github.com/tierq/tierq/internal/parallel"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/code"

	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/swarm"
)

// Source is the fleet that is saved; *client.Client is one.
type Source interface {
	SnapshotQueue(ctx context.Context, name string) (*tierqv1.SnapshotQueueResponse, error)
	SaveShard(ctx context.Context, addr, queue string, partition uint32, w io.Writer) error
}

// Progress hears what is done, now and then; it may be nil. Total is 0 while it is not known.
// Many queues or partitions are worked on side by side, so their calls may alternate, but never overlap.
type Progress func(queue string, partition int, done, total uint64)

// inTurn returns a Progress that many goroutines may call.
func (p Progress) inTurn() Progress {
	if p == nil {
		return nil
	}
	var mu sync.Mutex
	return func(queue string, partition int, done, total uint64) {
		mu.Lock()
		defer mu.Unlock()
		p(queue, partition, done, total)
	}
}

// saveRounds is how often every host of a partition is asked for its stream, savePause the time between: an election passes.
const (
	saveRounds = 3
	savePause  = time.Second
	// busyWait is how long further rounds begin while a host is busy, counted from the end of saveRounds.
	busyWait = 30 * time.Second
)

// Save writes a backup of queues to a directory, which it makes, or which a save that did not end has left. The manifest comes
// last, when all else is durable: without it the directory is no backup. Each partition is whole, at one index of its own.
// A letter that moves between the queues meanwhile is in at least one of them; if that is not sure, Manifest.Doubt and
// the default logger say so.
// The backup names no tenant; Fleet.Save writes one that does.
func Save(ctx context.Context, from Source, queues []string, dir string, progress Progress) (*Manifest, error) {
	s, err := newSaving(dir, nil, progress, nil)
	if err != nil {
		return nil, err
	}
	if err := s.named(ctx, from, "", queues); err != nil {
		return nil, err
	}
	return s.m, s.m.write(dir)
}

// saving is a backup that is being written.
type saving struct {
	m        *Manifest
	dir      string
	base     *base // nil: none
	progress Progress
	note     func(text string) // may be nil
}

func newSaving(dir string, base *base, progress Progress, note func(string)) (*saving, error) {
	m, err := newManifest()
	if err != nil {
		return nil, err
	}
	return &saving{m: m, dir: dir, base: base, progress: progress.inTurn(), note: note}, prepare(dir)
}

// named saves some queues of a tenant under a hold.
func (s *saving) named(ctx context.Context, from Source, tenant string, names []string) error {
	return s.holding(ctx, from, names, func(ctx context.Context, h *hold) error {
		return s.queues(ctx, from, h, tenant, names, nil)
	})
}

// queues saves some queues of a tenant, and adds them to the manifest in their order. If onDeleted is set, a queue that
// does not exist is left out.
func (s *saving) queues(ctx context.Context, from Source, h *hold, tenant string, names []string,
	onDeleted func(string)) error {
	seen := map[string]bool{}
	var list []Queue
	for _, name := range names {
		if !seen[name] {
			seen[name], list = true, append(list, s.m.newQueue(tenant, name))
		}
	}
	fleets := make([]string, len(list))
	err := parallel.Do(len(list), func(i int) (err error) {
		q := &list[i]
		fleets[i], err = s.queue(ctx, from, q, parallel.Workers(len(list)))
		if onDeleted != nil && code.Is(err, code.UnknownQueue) {
			err = nil
			for _, p := range q.Partitions {
				err = errors.Join(err, p.remove(s.dir))
			}
			q.Partitions = nil
		}
		if err != nil {
			return fmt.Errorf("queue %s: %w", q.Name, err)
		}
		h.saved(q.Name)
		return nil
	})
	if err != nil {
		return err
	}
	for i, q := range list {
		if len(q.Partitions) == 0 && onDeleted != nil {
			onDeleted(q.Name)
			continue
		}
		s.m.Queues, s.m.Fleet = append(s.m.Queues, q), fleets[i]
	}
	return nil
}

func newManifest() (*Manifest, error) {
	var id [8]byte
	if _, err := rand.Read(id[:]); err != nil {
		return nil, err
	}
	id[7] |= 1
	return &Manifest{Format: manifestFormat, Version: manifestVersion, ID: hex.EncodeToString(id[:]), CreatedMs: time.Now().UnixMilli()}, nil
}

// prepare makes the directory, and refuses one that holds a backup or anything that a save does not leave behind.
func prepare(dir string) error {
	if err := os.MkdirAll(dir, 0o750); err != nil {
		return err
	}
	entries, err := os.ReadDir(dir)
	if err != nil {
		return err
	}
	for _, e := range entries {
		switch name := e.Name(); {
		case name == ManifestFile:
			return fmt.Errorf("%s holds a backup already: name another directory", dir)
		case e.Type()&fs.ModeSymlink != 0:
			return fmt.Errorf("%s holds the link %s, which no save makes: name an empty or a new directory", dir, name)
		case validFile(name), validPackedFile(name), name == tokensFile, filepath.Ext(name) == tempSuffix:
		default:
			return fmt.Errorf("%s holds %s, which is not of a backup: name an empty or a new directory", dir, name)
		}
	}
	for _, e := range entries { // the next save would not replace these, and packs take space
		if validPackedFile(strings.TrimSuffix(e.Name(), tempSuffix)) || e.Name() == tokensFile {
			err = errors.Join(err, os.Remove(filepath.Join(dir, e.Name())))
		} else if e.IsDir() && strings.HasPrefix(e.Name(), workPrefix) && filepath.Ext(e.Name()) == tempSuffix {
			err = errors.Join(err, os.RemoveAll(filepath.Join(dir, e.Name())))
		}
	}
	return err
}

// removeFile removes a file that may be missing.
func removeFile(path string) error {
	if err := os.Remove(path); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// tempSuffix ends the names of files that are being written.
const tempSuffix = ".tmp"

// workPrefix begins the names of the directories in which a forced recovery rebuilds states.
const workPrefix = "work"

// write makes the manifest durable, and with it the backup.
func (m *Manifest) write(dir string) error {
	m.Version = m.leastVersion()
	b, err := m.Encode()
	if err != nil {
		return err
	}
	if len(b) > maxManifestBytes {
		return fmt.Errorf("the manifest would have %d bytes, and a restore reads %d: save fewer queues in one backup",
			len(b), maxManifestBytes)
	}
	if err := m.check(); err != nil {
		return fmt.Errorf("BUG: a manifest that cannot be read: %w", err)
	}
	if err := m.checkCase(dir); err != nil {
		return err
	}
	if err := syncDir(dir); err != nil { // The names of all other files must be durable first.
		return err
	}
	if err := writeFile(dir, ManifestFile, b); err != nil {
		return err
	}
	return syncDir(dir)
}

func writeFile(dir, name string, b []byte) error {
	f, err := create(dir, name)
	if err != nil {
		return err
	}
	if _, err := f.Write(b); err != nil {
		return errors.Join(err, f.abandon())
	}
	return f.commit()
}

// file is one that appears under its name only when it is whole and durable. The name is durable after a syncDir.
type file struct {
	*os.File
	dir, name string
}

func create(dir, name string) (*file, error) {
	// A file that is there may be a link, or open to others: it is replaced, not written to.
	path := filepath.Join(dir, name+tempSuffix)
	if err := removeFile(path); err != nil {
		return nil, err
	}
	f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE|os.O_EXCL, 0o640)
	if err != nil {
		return nil, err
	}
	return &file{File: f, dir: dir, name: name}, nil
}

func (f *file) commit() error {
	if err := f.Sync(); err != nil {
		return errors.Join(err, f.abandon())
	}
	if err := f.Close(); err != nil {
		return err
	}
	return os.Rename(f.Name(), filepath.Join(f.dir, f.name))
}

func (f *file) abandon() error {
	err := errors.Join(f.Close(), os.Remove(f.Name()))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

func syncDir(dir string) error {
	d, err := os.Open(dir)
	if err != nil {
		return err
	}
	return errors.Join(d.Sync(), d.Close())
}

// queue saves a queue, fills q in, and returns the fleet's id. After an error q has the partitions that were written.
// queuesAtOnce is how many queues are saved in parallel.
func (s *saving) queue(ctx context.Context, from Source, q *Queue, queuesAtOnce int) (fleet string, _ error) {
	r, err := from.SnapshotQueue(ctx, q.Name)
	if err != nil {
		return "", err
	}
	q.ID, q.Options, q.Replicas, q.Witnesses = r.QueueId, hex.EncodeToString(r.Options), r.Replicas, r.Witnesses
	q.Labels = r.Labels
	written := make([]*Partition, len(r.Partitions))
	err = parallel.DoShared(queuesAtOnce, len(written), func(i int) error {
		saved, err := s.partition(ctx, from, q, i, r.Partitions[i])
		if err != nil {
			return fmt.Errorf("partition %d: %w", i, err)
		}
		written[i] = &saved
		return nil
	})
	for _, p := range written {
		if p != nil {
			q.Partitions = append(q.Partitions, *p)
		}
	}
	return r.FleetId, err
}

// partition takes the stream of the first host that delivers it whole.
func (s *saving) partition(
	ctx context.Context, from Source, q *Queue, number int, p *tierqv1.SnapshotPartition,
) (out Partition, err error) {
	if p.Unborn {
		return Partition{Shard: p.Shard, Unborn: true}, nil
	}
	if len(p.Apis) == 0 && len(p.WithheldApis) > 0 {
		return out, code.New(code.Divergent, "only quarantined replicas answer: start the host of a sound replica")
	}
	if len(p.Apis) == 0 {
		return out, code.New(code.Unavailable, "no host with a full replica answers")
	}
	write := s.writer(ctx, q, number)
	busy, giveUpAt := false, time.Time{}
	for round := 0; round < saveRounds || busy && time.Now().Before(giveUpAt); round++ {
		if busy = false; round > 0 {
			ctxtime.Sleep(ctx, savePause)
		}
		for _, addr := range p.Apis {
			out, err = write(func(w io.Writer) error {
				return from.SaveShard(ctx, addr, q.Name, uint32(number), w)
			})
			if err == nil && out.Shard != p.Shard {
				err = fmt.Errorf("%w: %s sent shard %d, not %d", ErrCorrupt, addr, out.Shard, p.Shard)
				err = errors.Join(err, out.remove(s.dir))
			}
			if err == nil || ctx.Err() != nil || isDiskFull(err) {
				return out, err
			}
			busy = busy || isBusy(err)
		}
		if round < saveRounds {
			giveUpAt = time.Now().Add(busyWait)
		}
	}
	if e := code.Of(err); e != nil && e.Code == code.Divergent && e.LeaderHost != 0 {
		// A sound replica exists, so a later backup can succeed without an operator.
		unreached := code.New(code.Unavailable, "host %d has a sound replica, and does not answer", e.LeaderHost)
		unreached.Cause = err
		return out, unreached
	}
	return out, err
}

// isBusy says whether a host had no room to wake the partition, was stalled, or reached no leader. An overloaded host
// stalls for seconds, and elections follow, which must not cost the partitions that are already saved. A stalled host
// answers NOT_REPLICA if it knows a leader on another host.
func isBusy(err error) bool {
	return code.Is(err, code.Backpressure, code.ReadOnlyDegraded, code.NoLeader, code.StaleLeader, code.QuorumLost,
		code.DeadlineExceeded, code.NotReplica)
}

// writer returns the function that writes a partition from one host's stream. The function builds on the base until
// the base has failed once.
func (s *saving) writer(ctx context.Context, q *Queue, number int) func(func(io.Writer) error) (Partition, error) {
	old, file := s.base.partition(q, number), s.m.fileOf(q, number)
	meter := func() func(uint64) { return meterOf(s.progress, FullName(q.Tenant, q.Name), number, 0) }
	return func(source func(io.Writer) error) (Partition, error) {
		if old != nil {
			out, err := s.base.write(ctx, old, stemOf(s.dir, file), meter(), source)
			if _, ofBase := errors.AsType[*baseError](err); !ofBase || ctx.Err() != nil {
				return out, err
			}
			s.base.noteUnused(q, number, err)
			old = nil
		}
		return writeStream(s.dir, file, meter(), source)
	}
}

// writeStream writes one stream to a file and checks it on its way, so that one that is cut is found before it counts.
func writeStream(dir, name string, meter func(uint64), source func(io.Writer) error) (Partition, error) {
	f, err := create(dir, name)
	if err != nil {
		return Partition{}, err
	}
	t := newTee(f, meter)
	sourceErr := source(t)
	out, err := t.end(sourceErr)
	if err != nil {
		return out, errors.Join(err, f.abandon())
	}
	out.File = name
	return out, f.commit()
}

// tee hashes, counts and verifies what goes to a file.
type tee struct {
	to    io.Writer
	hash  hash.Hash
	meter func(uint64)
	bytes uint64
	pipe  *io.PipeWriter
	found chan verified
}

type verified struct {
	header  swarm.Header
	summary swarm.Summary
	err     error
}

func newTee(to io.Writer, meter func(uint64)) *tee {
	r, w := io.Pipe()
	t := &tee{to: to, hash: sha256.New(), meter: meter, pipe: w, found: make(chan verified, 1)}
	go func() {
		h, s, err := swarm.Verify(r, queue.VerifyPair)
		_ = r.CloseWithError(err)
		t.found <- verified{h, s, err}
	}()
	return t
}

func (t *tee) Write(b []byte) (int, error) {
	if _, err := t.to.Write(b); err != nil {
		return 0, err
	}
	t.hash.Write(b)
	t.bytes += uint64(len(b))
	if t.meter != nil {
		t.meter(t.bytes)
	}
	return t.pipe.Write(b)
}

// end returns what was written, if it is a whole stream.
func (t *tee) end(sourceErr error) (Partition, error) {
	_ = t.pipe.CloseWithError(sourceErr)
	v := <-t.found
	if sourceErr != nil {
		return Partition{}, sourceErr
	}
	if v.err != nil {
		return Partition{}, v.err
	}
	return describe(v, t.bytes, t.hash), nil
}

func describe(v verified, size uint64, h hash.Hash) Partition {
	return Partition{
		Shard: v.header.Shard, Index: v.header.Index, Level: v.header.FormatLevel, Bytes: size, SHA256: hex.EncodeToString(h.Sum(nil)),
		Keys: v.summary.Keys, StateBytes: v.summary.Bytes, Root: hex.EncodeToString(v.summary.Root[:]),
	}
}

// meterOf tells progress at most every so many bytes.
func meterOf(progress Progress, name string, number int, total uint64) func(uint64) {
	if progress == nil {
		return nil
	}
	next := uint64(0)
	return func(done uint64) {
		if done >= next {
			next = done + progressBytes
			progress(name, number, done, total)
		}
	}
}

const progressBytes = 4 << 20
