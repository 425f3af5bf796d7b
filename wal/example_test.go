package wal_test

import (
	"fmt"
	"log"
	"math"
	"os"

	"github.com/lni/dragonboat/v4/raftpb"

	"github.com/tierq/tierq/wal"
)

// One save makes the entries of two shards durable with one fsync. In a host, Configure lets dragonboat make these
// calls.
func Example() {
	dir, err := os.MkdirTemp("", "tierq")
	check(err)
	defer os.RemoveAll(dir)
	options := wal.Options{Dir: dir, SegmentBytes: 1 << 20}

	l, err := wal.Open(options)
	check(err)
	check(l.SaveRaftState([]raftpb.Update{
		{ShardID: 2, ReplicaID: 1, EntriesToSave: []raftpb.Entry{{Term: 1, Index: 1, Cmd: []byte("books")}}},
		{ShardID: 3, ReplicaID: 1, EntriesToSave: []raftpb.Entry{{Term: 1, Index: 1, Cmd: []byte("pens")}}},
	}, 0))
	check(l.Close())

	report, err := wal.Verify(dir)
	check(err)
	fmt.Println("problems:", len(report.Problems))

	l, err = wal.Open(options)
	check(err)
	defer l.Close()
	for _, shard := range []uint64{2, 3} {
		entries, _, err := l.IterateEntries(nil, 0, shard, 1, 1, 2, math.MaxUint64)
		check(err)
		fmt.Printf("shard %d, entry %d: %s\n", shard, entries[0].Index, entries[0].Cmd)
	}
	// Output:
	// problems: 0
	// shard 2, entry 1: books
	// shard 3, entry 1: pens
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
