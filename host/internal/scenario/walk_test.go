package scenario

import (
	"maps"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/host/internal/moves"
	_ "github.com/tierq/tierq/test/testseed" // fixes rapid's seed
)

// TestLayoutsHoldTheirInvariants changes and cancels layouts while hosts come and go, replicas lag, and the fleet
// repairs. Once the trouble ends, every partition must reach its layout.
func TestLayoutsHoldTheirInvariants(t *testing.T) {
	domains := []string{"a", "b", "c", "d", "e", "a", "c", "f"}
	layouts := []catalog.Layout{{Replicas: 2, Witnesses: 1}, {Replicas: 3}, {Replicas: 5}}
	rapid.Check(t, func(r *rapid.T) {
		w := &world{t: t}
		w.begin(6, 2, domains)
		w.repairAfter = 40 * time.Second
		w.settle()
		for i, l := range layouts {
			create := &catalog.CreateQueue{
				OperationID: uint64(i + 1), Name: domains[i], Replicas: l.Replicas, Witnesses: l.Witnesses,
			}
			w.bear(w.apply(create).Queue.Shards[0])
		}
		w.onChange = func(shard uint64, c moves.Change, gone catalog.Replica) {
			checkChange(r, w, domains, shard, c, gone)
		}
		hostID, queueID := rapid.Uint64Range(1, 8), rapid.Uint64Range(0, 3)
		r.Repeat(map[string]func(*rapid.T){
			"layout": func(r *rapid.T) {
				w.apply(&catalog.SetLayout{QueueID: queueID.Draw(r, "queue"),
					Layout: rapid.SampledFrom(layouts).Draw(r, "layout")})
			},
			"cancel": func(r *rapid.T) { w.apply(&catalog.CancelLayout{QueueID: queueID.Draw(r, "queue")}) },
			"down": func(r *rapid.T) {
				if h := w.host(hostID.Draw(r, "host")); !h.down {
					h.down, h.downAt = true, w.now
				}
			},
			"up": func(*rapid.T) {
				for _, h := range w.hosts {
					h.down = false
				}
			},
			"wait": func(r *rapid.T) { w.wait(time.Duration(rapid.IntRange(1, 50).Draw(r, "seconds")) * time.Second) },
			"rounds": func(r *rapid.T) {
				for range rapid.IntRange(1, 6).Draw(r, "rounds") {
					w.round()
				}
			},
			"": func(*rapid.T) { w.settle() },
		})
		for _, h := range w.hosts {
			h.down = false
		}
		w.settle()
		w.run()
		require.Empty(r, w.view.Moves(), w.out.String())
		require.Zero(r, w.view.CountNeeding(catalog.NeedLayout), w.out.String())
		for _, q := range w.view.AllQueues() {
			m := w.shards[q.Shards[0]].members
			got := catalog.Layout{Replicas: uint32(len(m.Full)), Witnesses: uint32(len(m.Witnesses))}
			require.Equal(r, q.Layout(), got)
			_, cancels := w.view.FormerLayout(q.ID)
			require.False(r, cancels)
		}
	})
}

// checkChange looks at a queue's shard after a change of its members.
func checkChange(r *rapid.T, w *world, domains []string, shard uint64, c moves.Change, gone catalog.Replica) {
	if shard == catalog.ShardID {
		return
	}
	m := w.shards[shard].members
	voters, inDomain := maps.Clone(m.Full), map[string]int{}
	maps.Copy(voters, m.Witnesses)
	for _, hostID := range voters {
		inDomain[domains[hostID-1]]++
		require.LessOrEqual(r, 2*inDomain[domains[hostID-1]], len(voters), "a majority in one domain\n%s", &w.out)
	}
	require.GreaterOrEqual(r, len(voters), 3, w.out.String())
	require.GreaterOrEqual(r, len(m.Full), 2, w.out.String())
	// A shard of more than two full replicas commits on two disks, which its leader takes for granted.
	require.True(r, len(m.Witnesses) <= 1 || len(m.Full) == 2, w.out.String())
	if move, _ := w.view.Move(shard); c == moves.Remove && move.Narrows() && gone.ID == move.From {
		require.GreaterOrEqual(r, len(m.Full), 3, w.out.String())
	}
}
