package witness_test

import (
	"errors"
	"fmt"

	"github.com/lni/dragonboat/v4/raftpb"

	"github.com/tierq/tierq/witness"
)

// A witness joins a shard of two full replicas. The witness never leads, and never becomes a full replica.
func Example() {
	members := raftpb.Membership{Addresses: map[uint64]string{1: "host-1", 2: "host-2"}}
	add := raftpb.ConfigChange{Type: raftpb.AddWitness, ReplicaID: 3, Address: "host-3"}
	members, _ = witness.Apply(members, add, 10, false)
	fmt.Println("replica 3 is a", witness.RoleOf(members, 3))

	fmt.Println("may not lead:", errors.Is(witness.CheckTransfer(members, 3), witness.ErrTransfer))

	promote := raftpb.ConfigChange{Type: raftpb.AddNode, ReplicaID: 3, Address: "host-3"}
	_, accepted := witness.Apply(members, promote, 11, false)
	fmt.Println("promoted:", accepted)
	// Output:
	// replica 3 is a witness
	// may not lead: true
	// promoted: false
}
