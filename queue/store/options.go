package store

import (
	"errors"
	"fmt"
	"sync"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/bloom"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// Logger takes the store's own remarks.
type Logger interface {
	Infof(format string, args ...any)
	Errorf(format string, args ...any)
}

// Options are per process; none is stored.
type Options struct {
	// FS is where the files live. Defaults to the operating system's.
	FS vfs.FS
	// Logger may be nil: silence.
	Logger Logger
	// CacheBytes is the size of the whole store's block cache beside two memtables. The cache also gets the room of
	// memtables that have not grown yet, and gives its room to a third memtable while a flush lags.
	//
	// Defaults to 64 MiB. Must be at least 1 MiB.
	CacheBytes int64
	// MemTableBytes is the size of a memtable, which is flushed when nearly full; up to four may exist.
	//
	// Defaults to 64 MiB. Must be in [256 KiB, 1 GiB].
	MemTableBytes uint64
	// MaxUnflushedBytes is how much may be committed since the last flush before one is forced in the background.
	// It bounds what a restart applies again from the Raft log.
	//
	// Defaults to 64 MiB. Must be at least 64 KiB.
	MaxUnflushedBytes int64
	// MaxOpenFiles bounds the table files held open.
	//
	// Defaults to 1,000. Must be at least 16.
	MaxOpenFiles int
	// KeepFreeBytes is the free space that compactions leave for flushes and the Raft log; 0 is none. On a disk with
	// less than twice as much, a compaction leaves half of what it finds.
	KeepFreeBytes uint64
	// DiskIsLow says whether the space of removed keys is needed at once. It must not block. May be nil: never.
	DiskIsLow func() bool
	// OnBackgroundError hears of failures of compactions and of damaged blocks. It must not block and must not call
	// the store. May be nil.
	OnBackgroundError func(error)
	// GuardRepair decides whether a damaged block is repaired by its checksum, which may give other bytes than were
	// written. inBlock says whether a shard may have keys there. GuardRepair calls repair once it has durably noted
	// those shards, and returns any error. It must not delete or change the store's shards. May be nil: always repair.
	GuardRepair func(inBlock func(shard uint64) bool, repair func() error) error
	// OnFatal hears that the store cannot make data durable (a failed flush or manifest write): a fault of the host.
	// It must end the process, or at least all use of the store; it must not call the store. The default panics.
	OnFatal func(error)
}

// EnsureDefaults fills zero values.
func (o *Options) EnsureDefaults() {
	if o.FS == nil {
		o.FS = vfs.Default
	}
	if o.CacheBytes == 0 {
		o.CacheBytes = 64 << 20
	}
	if o.MemTableBytes == 0 {
		o.MemTableBytes = 64 << 20
	}
	if o.MaxUnflushedBytes == 0 {
		o.MaxUnflushedBytes = 64 << 20
	}
	if o.MaxOpenFiles == 0 {
		o.MaxOpenFiles = 1000
	}
	if o.OnFatal == nil {
		o.OnFatal = func(err error) { panic(fmt.Sprintf("FATAL: store: %v", err)) }
	}
}

// minOpenFiles is the least size of the file cache, and of each of its shards.
const minOpenFiles = 16

// Validate joins every problem.
func (o *Options) Validate() error {
	var problems []error
	if o.CacheBytes < 1<<20 {
		problems = append(problems, fmt.Errorf("CacheBytes %d is below 1 MiB", o.CacheBytes))
	}
	if o.MemTableBytes < 256<<10 || o.MemTableBytes > 1<<30 {
		problems = append(problems, fmt.Errorf("MemTableBytes %d is not in [256 KiB, 1 GiB]", o.MemTableBytes))
	}
	if o.MaxUnflushedBytes < 64<<10 {
		problems = append(problems, fmt.Errorf("MaxUnflushedBytes %d is below 64 KiB", o.MaxUnflushedBytes))
	}
	if o.MaxOpenFiles < minOpenFiles {
		problems = append(problems, fmt.Errorf("MaxOpenFiles %d is below %d", o.MaxOpenFiles, minOpenFiles))
	}
	return errors.Join(problems...)
}

// pebbleFormat is pinned: a newer binary must not raise it by being started.
const pebbleFormat = pebble.FormatValueSeparation

// blockBytes bounds a block of more than one pair. Most of the cost of a flush and of a scan comes with each block.
//
// In return, a cache miss loads 32 KiB, and a damaged block affects more shards.
const blockBytes = 32 << 10

// setBlockSizes lets blocks grow to blockBytes, and still ends a block of two short pairs before a large value. Else
// each read of the keys before that value, another shard's too, would load the value.
//
// BlockSize alone cannot say both, because a block never ends below 1 % of it. With size classes, a block may end from
// 60 % of BlockSize on, and grows to the class nearest to BlockSize. That class must lie between two others.
func setBlockSizes(o *pebble.Options) {
	o.AllocatorSizeClasses = []int{-blockBytes, blockBytes, blockBytes}
	for i := range o.Levels {
		o.Levels[i].BlockSize = 128
	}
}

// pebbleOptions tunes Pebble for queues. Every level has Bloom filters of 10 bits a key, because most lookups of dedup
// ids, producers and retries find nothing.
//
// A memtable is flushed when it is 7/8 full, so two memtables suffice while the disk keeps up. A third memtable
// displaces cached blocks, so memory stays bounded.
//
// Large values stay in the tables, so compactions rewrite them. Pebble's value separation gains less than a tenth with
// bodies of 64 KiB, and scrubs, repairs and the sweeper would have to know its files.
func (s *Store) pebbleOptions(backoff *compactionBackoff) *pebble.Options {
	// Pebble takes the memtable in use and a recycled one out of the cache. Without room for them no block is cached.
	memTables := 2 * int64(s.opts.MemTableBytes)
	o := &pebble.Options{
		FS:                          tableFS{roomFS{checkedFS{patientFS{s.opts.FS, s}, s}, s}},
		Logger:                      pebbleLogger{s},
		CacheSize:                   s.opts.CacheBytes + memTables,
		DisableWAL:                  true,
		FormatMajorVersion:          pebbleFormat,
		MemTableSize:                s.opts.MemTableBytes,
		MemTableStopWritesThreshold: 4,
		// Many small flushes are normal here: let L0 grow before it is compacted, and stop writes late. 12 is 6 sublevels: most
		// messages are finished and deleted before they would be moved down, and moving them costs as much as two flushes. With
		// 4 (2 sublevels) a publisher with 1,024 messages in flight was a sixth slower.
		L0CompactionThreshold:     12,
		L0CompactionFileThreshold: 200,
		L0StopWritesThreshold:     64,
		LBaseMaxBytes:             64 << 20,
		MaxOpenFiles:              s.opts.MaxOpenFiles,
		EventListener:             s.events(backoff),
	}
	o.Experimental.CompactionScheduler = backoff
	// An excision that fails must fail by itself, and not as part of a flush.
	o.Experimental.DisableIngestAsFlushable = func() bool { return true }
	o.Experimental.SpanPolicyFunc = s.busy.nextCut
	o.TargetFileSizes[0] = 4 << 20
	for i := range o.Levels {
		o.Levels[i].FilterPolicy = bloom.FilterPolicy(10)
		o.Levels[i].FilterType = pebble.TableFilter
	}
	setBlockSizes(o)
	o.EnsureDefaults()
	return o
}

// events: the default listener would end the process on a damaged block, which is one shard's trouble. Pebble tells
// the end of a flush with an error also when there was nothing to write; it repeats only real ones as background
// errors. Both calls come one after the other under Pebble's own lock.
func (s *Store) events(backoff *compactionBackoff) *pebble.EventListener {
	var mu sync.Mutex
	var flushErr error
	return &pebble.EventListener{
		WriteStallBegin: func(i pebble.WriteStallBeginInfo) {
			s.health.stall.begin(s.opts.Logger, stallLogAfter, "writes wait ("+i.Reason+")")
		},
		WriteStallEnd:   s.health.stall.end,
		CompactionBegin: func(pebble.CompactionInfo) { s.room.begun.Store(true) },
		CompactionEnd: func(i pebble.CompactionInfo) {
			// After a lack of room, roomFS pauses only the compactions that write, so the others still free space.
			if i.Err != nil && !errors.Is(i.Err, pebble.ErrCancelledCompaction) && !errors.Is(i.Err, errNoRoom) {
				backoff.failed()
			}
		},
		FlushBegin: func(pebble.FlushInfo) {
			s.health.flush.begin(s.opts.Logger, flushLogAfter, "a flush is slow")
		},
		FlushEnd: func(i pebble.FlushInfo) {
			s.health.flush.end()
			s.busy.flushed()
			mu.Lock()
			defer mu.Unlock()
			flushErr = i.Err
		},
		BackgroundError: func(err error) {
			if errors.Is(err, pebble.ErrCancelledCompaction) {
				return // An excision has cancelled a flush, which Pebble repeats.
			}
			mu.Lock()
			failed := err == flushErr
			mu.Unlock()
			if failed {
				s.fatal(fmt.Errorf("flush: %w", err))
				s.pause(retryPause) // OnFatal has let the process live, and Pebble would flush again at once.
				return
			}
			if errors.Is(err, errNoRoom) {
				if s.room.mayTell() {
					s.logErrorf("store: %v", errNoRoom)
				}
				return
			}
			if !IsDamaged(err) || s.damage.mayLog() {
				s.backgroundError(err)
			}
			if inStatsScan() {
				s.pause(statsPause)
			}
		},
		DataCorruption: func(i pebble.DataCorruptionInfo) {
			if s.damage.add(i.Path); s.damage.mayLog() {
				s.backgroundError(fmt.Errorf("damaged file %s: %w", i.Path, i.Details))
			}
		},
	}
}

func (s *Store) backgroundError(err error) {
	s.logErrorf("store: %v", err)
	if f := s.opts.OnBackgroundError; f != nil {
		f(err)
	}
}

func (s *Store) fatal(err error) {
	s.flush.failed.Store(true)
	s.logErrorf("store: fatal: %v", err)
	s.opts.OnFatal(err)
}

func (s *Store) logErrorf(format string, args ...any) {
	if l := s.opts.Logger; l != nil {
		l.Errorf(format, args...)
	}
}

// pebbleLogger drops Pebble's chatter and turns its fatal errors into ours.
type pebbleLogger struct{ s *Store }

func (pebbleLogger) Infof(string, ...any) {}

func (l pebbleLogger) Errorf(format string, args ...any) { l.s.logErrorf(format, args...) }

// Fatalf must not return to Pebble: what follows a fatal error in it is undefined.
func (l pebbleLogger) Fatalf(format string, args ...any) {
	err := fmt.Errorf(format, args...)
	l.s.fatal(err)
	panic(fmt.Sprintf("FATAL: store: %v", err))
}
