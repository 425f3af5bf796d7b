package election

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/host/internal/hosttest"
	"github.com/tierq/tierq/queue"
)

// TestFirstLeader: the partitions of a queue begin with the leaders that balancing would give them, and single ones take turns.
func TestFirstLeader(t *testing.T) {
	p := hosttest.ThreeFull()
	p.Replicas[0].HostID, p.Replicas[2].HostID = 3, 1
	p.Replicas = append(p.Replicas, catalog.Replica{ID: 4, HostID: 4, Birth: catalog.BirthWitness})
	p.Shard, p.Partition = 8, 1
	first, other := firstLeader(p.Turns(2, isInitial))
	require.Equal(t, []queue.ReplicaID{2, 1}, []queue.ReplicaID{first, other}, "partition 1: the second host")
	first, other = firstLeader(p.Turns(1, isInitial))
	require.Equal(t, []queue.ReplicaID{1, 3}, []queue.ReplicaID{first, other}, "shard 8: the third")
	p.Replicas = p.Replicas[:1]
	first, other = firstLeader(p.Turns(1, isInitial))
	require.Equal(t, []queue.ReplicaID{1, 1}, []queue.ReplicaID{first, other}, "a single server's only replica")
}

func isInitial(r catalog.Replica) bool { return r.Birth == catalog.BirthInitial }
