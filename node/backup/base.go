package backup

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"

	"github.com/tierq/tierq/internal/advice"
)

// ErrBase is wrapped by the error of a save whose Fleet.Base has no readable manifest. Such a save writes nothing.
var ErrBase = errors.New("unusable base")

// base is an earlier backup whose files a save may share. A save never writes to these files.
type base struct {
	dir    string
	queues map[queueName]*Queue
	notef  func(format string, args ...any)
	// toldOfLinks keeps a file system without hard links from causing a note for every partition.
	toldOfLinks atomic.Bool
}

type queueName struct{ tenant, name string }

// baseError says that a partition cannot be built on the base, and must be written whole.
type baseError struct{ error }

func (e *baseError) Unwrap() error { return e.error }

// openBase returns nil if f has no base.
func (f Fleet) openBase() (*base, error) {
	if f.Base == "" {
		return nil, nil
	}
	m, err := Open(f.Base)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrBase, err)
	}
	b := &base{dir: f.Base, queues: map[queueName]*Queue{}}
	var mu sync.Mutex
	b.notef = func(format string, args ...any) {
		mu.Lock()
		defer mu.Unlock()
		f.notef(format, args...)
	}
	for i, q := range m.Queues {
		b.queues[queueName{q.Tenant, q.Name}] = &m.Queues[i]
	}
	return b, nil
}

// partition returns the base's partition of the same name and number, or nil. The ids of fleet, queue and shard do not
// matter, because a pair is reused only if its bytes are equal.
func (b *base) partition(q *Queue, number int) *Partition {
	if b == nil {
		return nil
	}
	old := cmp.Or(b.queues[queueName{cmp.Or(q.Tenant, DefaultTenant), q.Name}], b.queues[queueName{"", q.Name}])
	if old == nil && number == 0 {
		b.notef("queue %s is not in the base, and is written whole", FullName(q.Tenant, q.Name))
	}
	if old == nil || number >= len(old.Partitions) || old.Partitions[number].Unborn {
		return nil
	}
	return &old.Partitions[number]
}

// noteUnused tells why a partition is written whole.
func (b *base) noteUnused(q *Queue, number int, why error) {
	name := fmt.Sprintf("%s/%d", FullName(q.Tenant, q.Name), number)
	switch _, noLink := errors.AsType[*os.LinkError](why); {
	case IsCorrupt(why):
		b.notef("warning: the base %s is damaged, so %s is written whole. "+
			"Older backups may share the damage: check each as %s checks this one. Found: %v",
			b.dir, name, advice.Command("tierq snapshot verify %s", b.dir), why)
	case !noLink:
		b.notef("warning: %s is written whole, without the base: %v", name, why)
	case !b.toldOfLinks.Swap(true):
		b.notef("warning: partitions that cannot be linked to the base are copied whole from the fleet. "+
			"Keep both backups under one user on one file system with hard links: %v", why)
	}
}

// link gives the files of a partition of the base a second name, as packs at to. With an error, some of the returned
// packs may have been linked.
func (b *base) link(old *Partition, to stem) ([]pack, error) {
	if !old.packed() {
		path := filepath.Join(b.dir, old.File)
		if err := checkShared(path, old.Bytes); err != nil {
			return nil, err
		}
		if old.Keys > old.Bytes { // bounds the bitmap
			return nil, fmt.Errorf("%s: %w", path, corruptAt(0, "too short for %d pairs", old.Keys))
		}
		p := packOf(old)
		return []pack{p}, hardLink(path, to.pack(p))
	}
	packs, err := old.readIndex(b.dir)
	if err != nil {
		return nil, err
	}
	for _, p := range packs {
		path := stemOf(b.dir, old.File).pack(p)
		if err := checkShared(path, p.fileBytes); err != nil {
			return packs, err
		}
		if err := hardLink(path, to.pack(p)); err != nil {
			return packs, err
		}
	}
	return packs, nil
}

// hardLink is a variable so that tests can play a file system without links.
var hardLink = os.Link

// checkShared makes sure that a link to a file will keep the file's bytes.
func checkShared(path string, size uint64) error {
	if info, err := os.Lstat(path); err == nil && info.Mode()&os.ModeSymlink != 0 {
		return fmt.Errorf("%s is a symbolic link", path)
	}
	f, err := openSized(path, size)
	if err != nil {
		return err
	}
	return errors.Join(f.Sync(), f.Close()) // the base may be a fresh copy that is not durable yet
}
