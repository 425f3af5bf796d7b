// Package disk is a file system in memory that knows what a power loss would leave of it. It takes no time and has no
// locks; package machine adds latency and errors.
package disk

import (
	"maps"
	"math/rand/v2"
	"slices"
	"syscall"
)

// Model says what a power loss does to all that was not synced.
type Model int

const (
	// Ordered is like ext4 as it is mounted by default. Changes of names last in their order, and the fsync of a
	// directory or a new size saves them all. A file keeps a first part of what was appended, and any of the sectors
	// that were overwritten.
	Ordered Model = iota
	// Strict loses everything. A name lasts only after an fsync of its directory.
	Strict
	// Torn keeps a first part of each directory's changes, and any sectors. A file's size may be ahead of its data.
	Torn
)

func (m Model) String() string { return [...]string{"ordered", "strict", "torn"}[m] }

// Disk is one file system.
type Disk struct {
	Model Model
	// Capacity bounds the sum of the files' sizes. A write that would exceed it fails with ENOSPC.
	Capacity int64
	// OnSaved, if not nil, sees each page that becomes durable, unless the page holds only zeros.
	OnSaved func(page []byte)

	root    *Inode
	used    int64
	clock   uint64   // numbers inodes, changes and fsyncs
	changes []change // of names, not yet durable, oldest first
}

// New returns an empty disk.
func New(model Model, capacity int64) *Disk {
	d := &Disk{Model: model, Capacity: capacity}
	d.root = d.newInode(true)
	return d
}

// Clone returns a copy of the disk, like a snapshot of a volume. All of it is durable.
func (d *Disk) Clone() *Disk {
	c := &Disk{Model: d.Model, Capacity: d.Capacity, OnSaved: d.OnSaved, used: d.used, clock: d.clock}
	c.root = d.root.clone(c, map[uint64]*Inode{})
	return c
}

// Root returns the root directory.
func (d *Disk) Root() *Inode { return d.root }

// Used returns the sum of the sizes of all files that have a name.
func (d *Disk) Used() int64 { return d.used }

// Name is a place in a directory.
type Name struct {
	Dir  *Inode
	Name string
}

// Inode returns what has the name, or nil.
func (n Name) Inode() *Inode { return n.Dir.names[n.Name] }

// link gives a name to an inode, or with nil removes the name.
type link struct {
	Name
	to *Inode
}

// change is a set of links that a power loss keeps all or none of.
type change struct {
	at    uint64
	links []link
}

func (d *Disk) tick() uint64 {
	d.clock++
	return d.clock
}

// Create makes a file or a directory under a free name.
func (d *Disk) Create(at Name, dir bool) (*Inode, syscall.Errno) {
	if at.Inode() != nil {
		return nil, syscall.EEXIST
	}
	if dir && d.used >= d.Capacity {
		return nil, syscall.ENOSPC
	}
	n := d.newInode(dir)
	d.relink(link{at, n})
	return n, 0
}

// Remove removes the name of a file or of an empty directory.
func (d *Disk) Remove(at Name, dir bool) syscall.Errno {
	switch n := at.Inode(); {
	case n == nil:
		return syscall.ENOENT
	case n.IsDir() && !dir:
		return syscall.EISDIR
	case !n.IsDir() && dir:
		return syscall.ENOTDIR
	case len(n.names) > 0:
		return syscall.ENOTEMPTY
	}
	d.relink(link{at, nil})
	return 0
}

// Rename moves a name, and replaces a file or an empty directory at the new name.
func (d *Disk) Rename(from, to Name) syscall.Errno {
	switch old := to.Inode(); {
	case from.Inode() == nil:
		return syscall.ENOENT
	case old != nil && len(old.names) > 0:
		return syscall.ENOTEMPTY
	}
	d.relink(link{from, nil}, link{to, from.Inode()})
	return 0
}

// Link gives a file a further name.
func (d *Disk) Link(from, to Name) syscall.Errno {
	switch {
	case from.Inode() == nil:
		return syscall.ENOENT
	case to.Inode() != nil:
		return syscall.EEXIST
	}
	d.relink(link{to, from.Inode()})
	return 0
}

func (d *Disk) relink(links ...link) {
	for _, l := range links {
		l.Inode().addLinks(-1)
		l.to.addLinks(1)
		set(l.Dir.names, l.Name.Name, l.to)
	}
	d.changes = append(d.changes, change{d.tick(), links})
}

// saveNames makes the chosen changes durable, and all earlier changes of their directories.
func (d *Disk) saveNames(chosen func(change) bool) {
	dirs, save := map[uint64]bool{}, map[uint64]bool{}
	for _, c := range slices.Backward(d.changes) {
		if chosen(c) || slices.ContainsFunc(c.links, func(l link) bool { return dirs[l.Dir.Number] }) {
			save[c.at] = true
			for _, l := range c.links {
				dirs[l.Dir.Number] = true
			}
		}
	}
	for _, c := range d.changes {
		for _, l := range c.links {
			if save[c.at] {
				set(l.Dir.savedNames, l.Name.Name, l.to)
			}
		}
	}
	d.changes = slices.DeleteFunc(d.changes, func(c change) bool { return save[c.at] })
}

// LosePower puts the disk into a state that its model allows. It returns how many pages and names were not synced.
func (d *Disk) LosePower(r *rand.Rand) (unsynced int) {
	unsynced = len(d.changes)
	if kept := r.IntN(len(d.changes) + 1); d.Model == Ordered && kept > 0 {
		last := d.changes[kept-1].at
		d.saveNames(func(c change) bool { return c.at <= last })
	} else if d.Model == Torn {
		d.saveNames(func(change) bool { return r.IntN(3) == 0 })
	}
	d.changes, d.used = nil, 0
	seen := map[uint64]bool{}
	var revert func(*Inode)
	revert = func(n *Inode) {
		if !seen[n.Number] {
			seen[n.Number], n.links = true, 0
			unsynced += len(n.dirty)
			n.losePower(r)
			for _, name := range n.List() {
				revert(n.names[name])
			}
		}
		n.addLinks(1)
	}
	revert(d.root)
	return unsynced
}

// set stores v, or with nil deletes the key.
func set[K comparable, V any](m map[K]*V, k K, v *V) {
	if v == nil {
		delete(m, k)
	} else {
		m[k] = v
	}
}

// List returns the names in a directory, sorted.
func (n *Inode) List() []string { return slices.Sorted(maps.Keys(n.names)) }
