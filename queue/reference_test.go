package queue_test

import (
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/internal/fakelog"
)

// A replica that keeps references, and spills them at random moments, answers and digests as one with whole values.
func TestReferencesChangeNoResult(t *testing.T) {
	t.Parallel()
	machines, referred := newShards(t), 0
	rapid.Check(t, func(rt *rapid.T) {
		r := record(rt, machines.open())
		st, log := openAt(rt, vfs.NewMem()), new(fakelog.Log)
		defer st.Close()
		st.AttachLog(log)
		h, err := st.Shard(1)
		require.NoError(rt, err)
		s := openMachine(rt, h, queue.Options{References: &queue.ReferenceOptions{
			Replica: 1, Allowed: func() bool { return rapid.IntRange(0, 5).Draw(rt, "allowed") < 5 },
		}})
		r.replay(rt, s, r.end(), func() {
			applied := uint64(s.Meta().Applied)
			log.Append(1, applied+1, r.commands[applied])
			if _, refers := h.References(); refers {
				referred++
			}
			if rapid.IntRange(0, 7).Draw(rt, "spill") == 7 {
				_, _, err := h.Spill(rapid.Uint64Range(0, applied).Draw(rt, "up to"))
				require.NoError(rt, err)
				st.Sync()
				st.ReleaseEntries()
			}
		})
		require.NoError(rt, s.Check())
		walk := s.Messages()
		defer walk.Close()
		for a := queue.Address(1); a <= s.Meta().Last; a++ {
			want, _, errWant := r.source.Message(a)
			got, _, err := walk.Message(a)
			require.NoError(rt, errWant)
			require.NoError(rt, err)
			require.Equal(rt, want, got)
		}
	})
	require.Positive(t, referred)
}
