package raftnet

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lni/dragonboat/v4/raftio"
	"github.com/lni/dragonboat/v4/raftpb"
	"github.com/stretchr/testify/require"
	"go.uber.org/zap/zaptest"

	"github.com/tierq/tierq/host/freeport"
	"github.com/tierq/tierq/internal/faketime"
	"github.com/tierq/tierq/internal/testtier"
	"github.com/tierq/tierq/queue/certs"
	"github.com/tierq/tierq/queue/certs/certstest"
)

type closeFlag struct{ atomic.Bool }

func (c *closeFlag) Close() error { c.Store(true); return nil }

func TestStreamSlotWaitsForARelease(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		slots := make(chan struct{}, 1)
		first, second := &streamSlot{slots: slots}, &streamSlot{slots: slots}
		require.NoError(t, first.admit(t.Context(), smallChunkBytes+1))
		require.NoError(t, first.admit(t.Context(), smallChunkBytes+1), "one slot covers the whole stream")

		began := time.Now()
		require.ErrorIs(t, second.admit(t.Context(), smallChunkBytes+1), errNoSlot)
		require.Equal(t, frameTimeout, time.Since(began))
		second.release()
		require.Len(t, slots, 1, "a stream without a slot frees none")

		closed, cancel := context.WithCancel(t.Context())
		cancel()
		require.ErrorIs(t, second.admit(closed, smallChunkBytes+1), context.Canceled)

		time.AfterFunc(time.Second, first.release)
		began = time.Now()
		require.NoError(t, second.admit(t.Context(), smallChunkBytes+1))
		require.Equal(t, time.Second, time.Since(began))
		second.release()
		require.Empty(t, slots)
	})
}

func TestStreamSlotClosesASilentStream(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		var conn closeFlag
		slot := &streamSlot{slots: make(chan struct{}, 1), conn: &conn}
		defer slot.release()
		for range 3 {
			require.NoError(t, slot.admit(t.Context(), smallChunkBytes+1))
			<-time.After(slotIdleTimeout - time.Second)
			require.False(t, conn.Load())
		}
		<-time.After(2 * time.Second)
		require.True(t, conn.Load())
	})
}

// TestLimitStreams checks, for both transports, that a second large stream is not read while the first is open, that
// small snapshots and batches pass meanwhile, and that the end of a stream frees its slot.
func TestLimitStreams(t *testing.T) {
	testtier.Integration(t, "the real clock")
	type limited interface {
		raftio.ITransport
		LimitStreams(n int)
	}
	cert, key, roots := certstest.NewCA(t, "a").Files(t.TempDir(), time.Hour, "127.0.0.1")
	store, err := certs.Open(certs.Options{Files: certs.Files{Cert: cert, Key: key, CA: roots}, Mutual: true})
	require.NoError(t, err)
	for _, name := range []string{"plain", "tls"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			address, log, arrived := freeport.For(t), zaptest.NewLogger(t), make(chan uint64, 16)
			batches := func(b raftpb.MessageBatch) { arrived <- b.Requests[0].LogIndex }
			chunks := func(c raftpb.Chunk) bool { arrived <- c.ShardID; return true }
			var wire limited = NewPlain(address, log, batches, chunks)
			if name == "tls" {
				wire = New(Options{Listen: address, TLS: store, Logger: log}, batches, chunks)
			}
			wire.LimitStreams(1)
			require.NoError(t, wire.Start())
			defer func() { require.NoError(t, wire.Close()) }()
			open := func(shard uint64, size int) raftio.ISnapshotConnection {
				c, err := wire.GetSnapshotConnection(t.Context(), address)
				require.NoError(t, err)
				_ = c.SendChunk(raftpb.Chunk{ShardID: shard, Data: make([]byte, size)}) // A refused one may fail.
				return c
			}
			next := func() uint64 {
				select {
				case n := <-arrived:
					return n
				case <-time.After(patience):
					return 0
				}
			}

			first := open(1, 2<<20)
			require.EqualValues(t, 1, next())
			open(2, 2<<20).Close()
			open(3, 100).Close()
			require.EqualValues(t, 3, next())
			c, err := wire.GetConnection(t.Context(), address)
			require.NoError(t, err)
			defer c.Close()
			require.NoError(t, c.SendMessageBatch(batch(4, 2<<20)))
			require.EqualValues(t, 4, next())

			first.Close()
			open(5, 2<<20).Close()
			if n := next(); n != 2 { // The second stream may get its slot just before its wait ends.
				require.EqualValues(t, 5, n)
			} else {
				require.EqualValues(t, 5, next())
			}
		})
	}
}
