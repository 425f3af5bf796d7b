package catalog

import (
	"fmt"
	"slices"
)

// Bounds of a history. A reader that is further behind takes the whole view.
const (
	historyChanges = 1 << 14
	historyBytes   = 4 << 20
)

// history has the latest changes of the catalog. It is in memory only, and no rule of apply reads it.
type history struct {
	changes table[uint64, change] // by the version that each has made, without a gap
	bytes   int
	tenants uint64   // the version of the latest change that has touched a tenant or an owner of queues
	touched []uint64 // by the command that is being applied
	// replaced is the version of a wrong view that View.Replacing has set aside; 0 if there is none. A reader with a
	// version up to that one may have seen the wrong view.
	replaced uint64
}

func (h *history) replaces(version uint64) bool { return h.replaced != 0 && version <= h.replaced }

type change struct {
	command []byte
	shards  []uint64
}

func (c change) bytes() int { return len(c.command) + 8*len(c.shards) }

func (h *history) touch(shard uint64) { h.touched = append(h.touched, shard) }

func (h *history) add(version uint64, c Command) {
	slices.Sort(h.touched)
	latest := change{command: Encode(c), shards: slices.Compact(h.touched)}
	h.changes.Set(version, latest)
	h.bytes += latest.bytes()
	for h.changes.Len() > historyChanges || h.bytes > historyBytes {
		first, oldest, _ := h.changes.Min()
		h.changes.Delete(first)
		h.bytes -= oldest.bytes()
	}
}

// remembers says whether the view has all its changes after a version.
func (v *View) remembers(version uint64) bool {
	if v.d.history.replaces(version) {
		return false
	}
	return version == v.d.version || version < v.d.version && v.d.history.changes.has(version+1)
}

// ChangedSince returns the shards whose placement, move or queue has changed after a version, ascending. ok is false
// if the view does not remember that far, and any shard may have changed.
func (v *View) ChangedSince(version uint64) (shards []uint64, ok bool) {
	if !v.remembers(version) {
		return nil, false
	}
	for _, c := range v.d.history.changes.from(version + 1) {
		shards = append(shards, c.shards...)
	}
	slices.Sort(shards)
	return slices.Compact(shards), true
}

// TenantsChangedSince says whether Tenants or Owners may have changed after a version.
func (v *View) TenantsChangedSince(version uint64) bool { return v.d.history.tenants > version }

// CommandsSince returns the encoded commands that have made the view out of the view of a version. ok is false if the
// view does not remember that far. Nobody may change the commands.
func (v *View) CommandsSince(version uint64) (commands [][]byte, ok bool) {
	if !v.remembers(version) {
		return nil, false
	}
	for _, c := range v.d.history.changes.from(version + 1) {
		commands = append(commands, c.command)
	}
	return commands, true
}

// After returns the view that follows from v and the result of CommandsSince(v.Version()). It fails on a command that
// this version cannot read, or that changes nothing.
func (v *View) After(commands [][]byte) (*View, error) {
	s := &State{d: v.d.fork()}
	for _, encoded := range commands {
		c, err := Decode(encoded)
		if err != nil {
			return nil, err
		}
		if before := s.d.version; s.Apply(0, c).Version != before+1 {
			return nil, fmt.Errorf("a command of tag %d does not follow version %d of the catalog", c.tag(), before)
		}
	}
	return &View{d: s.d}, nil
}
