//go:build linux

package damage

import (
	"bytes"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/queue/store"
	"github.com/tierq/tierq/test/internal/rig"
	"github.com/tierq/tierq/wal"
)

// Message changes the last byte of the body of one stored message of a stopped host.
func Message(t *testing.T, h *rig.Host, shard uint64) {
	t.Helper()
	require.NoError(t, FirstMessage(h.Dir, shard, false))
}

// FirstMessage changes the last byte of the body of a shard's first message, in the data directory of a stopped host.
// The store has the changed message as a whole value afterwards. With validSum, that value's checksum fits the change.
func FirstMessage(dataDir string, shard uint64, validSum bool) (err error) {
	remains, err := wal.OpenRemains(filepath.Join(dataDir, "wal"))
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, remains.Close()) }()
	s, err := store.Open(filepath.Join(dataDir, "state"), store.Options{})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, s.Close()) }()
	s.AttachLog(readOnlyLog{Remains: remains})
	space, err := s.Shard(shard)
	if err != nil {
		return err
	}
	it, err := space.NewIter([]byte{store.MessageKind}, []byte{store.MessageKind + 1})
	if err != nil {
		return err
	}
	defer it.Close()
	if !it.First() {
		return errors.New("the replica has no message")
	}
	value, err := it.TakeValue()
	if err != nil {
		return err
	}
	end := len(value) - crc32.Size // queue/FORMAT.md#keys-and-values
	if value[end-1] ^= 1; validSum {
		binary.BigEndian.PutUint32(value[end:], crc32.Checksum(value[:end], crc32.MakeTable(crc32.Castagnoli)))
	}
	b := space.NewBatch()
	b.Set(bytes.Clone(it.Key()), value)
	return space.Commit(b)
}

// readOnlyLog lets a store read the bodies that it refers to.
type readOnlyLog struct{ *wal.Remains }

func (readOnlyLog) Retain(_, _ uint64, _ store.IndexRange) bool                     { return false }
func (readOnlyLog) SetRetained(_, _ uint64, _ []store.IndexRange)                   {}
func (readOnlyLog) Verify(_, _ uint64, _ store.IndexRange, _ func(int) error) error { return nil }
