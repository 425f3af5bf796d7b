package queue_test

import (
	"fmt"
	"log"
	"os"

	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/store"
)

// The six commands run on one state machine. In a fleet, Raft gives the commands their indexes.
func Example() {
	dir := sure(os.MkdirTemp("", "tierq"))
	defer os.RemoveAll(dir)
	db := sure(store.Open(dir, store.Options{}))
	defer db.Close()
	machine := sure(queue.Open(sure(db.Shard(1)), queue.Options{}))
	apply := func(c queue.Command) queue.Result {
		return sure(machine.Apply(machine.Meta().Applied+1, sure(queue.EncodeCommand(nil, c))))
	}
	const now = queue.Stamp(1_800_000_000_000) // the proposer's time, in Unix milliseconds

	var config queue.GroupConfig
	config.EnsureDefaults()
	created := apply(&queue.Group{
		Stamp: now, Op: queue.GroupCreate, OperationID: 1, Name: "billing", Config: config, FirstHome: 1,
	})
	group := created.Group
	fmt.Println("Group: home", created.Home, "in epoch", created.Epoch)

	messages := []queue.Message{{Body: []byte("2 books")}, {Body: []byte("-1 pens")}}
	stored := apply(&queue.Enqueue{Stamp: now, Publishes: []queue.Publish{{Messages: messages}}})
	fmt.Println("Enqueue: last address", stored.Publishes[0].Last)

	moved := apply(&queue.Home{Stamp: now, Group: group, ExpectedHome: 1, ExpectedEpoch: created.Epoch, NewHome: 2})
	fmt.Println("Home: home", moved.Home, "in epoch", moved.Epoch)

	ack := queue.Ack{Stamp: now, Group: group, Epoch: created.Epoch, Ranges: []queue.AddressRange{{First: 1, Last: 1}}}
	fmt.Println("Ack of the old home:", apply(&ack).Code)
	ack.Epoch = moved.Epoch
	fmt.Println("Ack of the new home:", apply(&ack).Code)

	apply(&queue.Expire{Stamp: now, Group: group, Epoch: moved.Epoch, Entries: []queue.ExpireEntry{
		{Kind: queue.ExpireDead, Address: 2, Attempts: 1, Reason: "negative count"},
	}})
	dead, _, err := machine.DeadLetters(group, 1, 10, true)
	fmt.Printf("Expire: %q is dead: %s\n", sure(dead, err)[0].Message.Body, dead[0].Reason)

	apply(&queue.Retention{Stamp: now, ReclaimLine: 1})
	_, exists, err := machine.Message(1)
	fmt.Println("Retention: message 1 exists:", sure(exists, err))
	// Output:
	// Group: home 1 in epoch e1
	// Enqueue: last address @2
	// Home: home 2 in epoch e2
	// Ack of the old home: STALE_OWNER
	// Ack of the new home: OK
	// Expire: "-1 pens" is dead: negative count
	// Retention: message 1 exists: false
}

func sure[T any](v T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return v
}
