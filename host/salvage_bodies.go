package host

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"maps"
	"path/filepath"
	"slices"

	"github.com/tierq/tierq/host/internal/datadir"
	"github.com/tierq/tierq/host/internal/storage"
	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
	"github.com/tierq/tierq/queue/store"
	"github.com/tierq/tierq/wal"
)

// damagedLogDir is the name under which an operator keeps a damaged Raft log in the data directory, so that a forced
// recovery still finds the bodies in it.
const damagedLogDir = datadir.LogDir + ".damaged"

// salvagedBodies implements store.Log for a Salvage. It looks for a referenced body in the host's log, and then in the
// damaged logs that the host or an operator has set aside. The store verifies each body by its checksum.
type salvagedBodies struct {
	log     *storage.BodyLog // nil if the log is gone
	remains []*wal.Remains
}

var errNoBodyLog = errors.New("the Raft log is gone")

// openSalvagedBodies indexes the damaged logs of a data directory. log may be nil. After an error, the caller must
// close the result.
func openSalvagedBodies(dir string, log *wal.Log) (*salvagedBodies, error) {
	b, damaged := &salvagedBodies{}, []string{filepath.Join(dir, damagedLogDir)}
	if log != nil {
		b.log = storage.NewBodyLog(log)
	}
	for _, parent := range []string{datadir.LogDir, damagedLogDir} {
		asides, _ := wal.Asides(filepath.Join(dir, parent)) // The folder need not exist.
		damaged = append(damaged, slices.Sorted(maps.Keys(asides))...)
	}
	for _, path := range damaged {
		found, err := wal.Exists(path)
		if err != nil {
			return b, err
		} else if !found {
			continue
		}
		remains, err := wal.OpenRemains(path)
		if err != nil {
			return b, err
		}
		b.remains = append(b.remains, remains)
	}
	return b, nil
}

func (b *salvagedBodies) close() (err error) {
	for _, r := range b.remains {
		err = errors.Join(err, r.Close())
	}
	return err
}

// Retain implements store.Log. A Salvage writes no reference.
func (*salvagedBodies) Retain(_, _ uint64, _ store.IndexRange) bool { return false }

// SetRetained implements store.Log.
func (b *salvagedBodies) SetRetained(shard, replica uint64, ranges []store.IndexRange) {
	if b.log != nil {
		b.log.SetRetained(shard, replica, ranges)
	}
}

// Command implements store.Log.
func (b *salvagedBodies) Command(shard, replica, index uint64) (command []byte, err error) {
	if err = store.Damaged(errNoBodyLog); b.log != nil {
		command, err = b.log.Command(shard, replica, index)
	}
	for i := 0; i < len(b.remains) && store.IsDamaged(err); i++ {
		command, err = b.remains[i].Command(shard, replica, index)
		err = storage.AsStoreError(err)
	}
	return command, err
}

// Verify implements store.Log. A Salvage does not scrub.
func (*salvagedBodies) Verify(_, _ uint64, _ store.IndexRange, _ func(int) error) error {
	return errors.ErrUnsupported
}

// valueOrBlank returns the value at an iterator. If the value is a message whose body is lost, valueOrBlank returns the
// same message with zeros for a body, and true. The state then still adds up, and the message can be removed.
func valueOrBlank(it *store.Iter) (value []byte, lost bool, err error) {
	head, wholeBytes, err := it.Head()
	if err != nil || len(head) == wholeBytes {
		return head, false, err
	}
	if value, err = it.Value(); !store.IsDamaged(err) {
		return value, false, err
	}
	value = append(bytes.Clone(head), make([]byte, wholeBytes-len(head)-crc32.Size)...)
	return binary.BigEndian.AppendUint32(value, crc32.Checksum(value, crc32.MakeTable(crc32.Castagnoli))), true, nil
}

// countLostBodies returns how many of a shard's messages refer to a body that cannot be read. It stops at damage of the
// store itself, which Salvage.Stream reports.
func countLostBodies(shard *store.Shard) (n uint64, err error) {
	if _, refers := shard.References(); !refers {
		return 0, nil
	}
	it, err := shard.NewIter([]byte{store.MessageKind}, []byte{store.MessageKind + 1})
	if err != nil {
		return 0, err
	}
	for ok := it.First(); ok && err == nil; ok = it.Next() {
		var lost bool
		if _, lost, err = valueOrBlank(it); lost {
			n++
		}
	}
	if err = errors.Join(err, it.Close()); store.IsDamaged(err) {
		err = nil
	}
	return n, err
}

// removeLost removes the messages that valueOrBlank has stood in for. It returns how many commands that took.
func removeLost(m *queue.QueueStateMachine, lost []queue.Address) (commands queue.Index, _ error) {
	for some := range slices.Chunk(lost, queue.MaxHousekeeping) {
		cmd, err := queue.EncodeCommand(nil, &queue.Retention{Stamp: m.Meta().Clock, Remove: some})
		if err != nil {
			return 0, err
		}
		if r, err := m.Apply(m.Meta().Applied+1, cmd); err != nil {
			return 0, err
		} else if r.Code != code.OK {
			return 0, fmt.Errorf("%w: messages without a body cannot be removed: %v", queue.ErrCorrupt, r.Code)
		}
		commands++
	}
	return commands, nil
}
