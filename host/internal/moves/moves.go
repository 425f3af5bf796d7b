// Package moves replaces a shard's replica by another one (DESIGN.md#moves-and-rebuilds). The package knows no
// Raft engine. Four hosts take part in a move:
//
//	the catalog's leader    begins the moves that are due, and gives up those that cannot end (Planner)
//	the new replica's host  starts that replica as it starts any planned replica
//	the shard's leader      adds the new replica without a vote, promotes it, and removes the old one (Mover.Advance)
//	the old replica's host  hands its homes over before the removal (Mover.Leave), and removes its data afterwards
//
// A rebuild has another order: the old replica leaves, its host removes the data, and then the new replica comes.
//
// Each step reads the catalog and the shard's membership, makes one change, and reports the change to the catalog. A
// step that is repeated after a crash finds its change made, and only reports again.
package moves

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
)

const (
	// MaxLag is how many entries a replica may lack when it gets a vote or the lead.
	MaxLag = 64
	// AttemptTimeout bounds one request to the engine, which may never answer during a change of leaders.
	AttemptTimeout = 2 * time.Second
)

// Catalog is the fleet's catalog; see roster.Client.
type Catalog interface {
	Change(context.Context, catalog.Command) (catalog.Result, error)
	Read(context.Context) (*catalog.View, error)
}

// Membership has the hosts of a shard's members, by replica id.
type Membership struct {
	ChangeID  uint64 // index of the last change
	Full      map[queue.ReplicaID]uint64
	NonVoting map[queue.ReplicaID]uint64
	Witnesses map[queue.ReplicaID]uint64
	Removed   []queue.ReplicaID
}

// has says whether a replica is a member, voting or not.
func (m Membership) has(id queue.ReplicaID) bool {
	for _, role := range []map[queue.ReplicaID]uint64{m.Full, m.NonVoting, m.Witnesses} {
		if _, ok := role[id]; ok {
			return true
		}
	}
	return false
}

// errWaits says that a move waits for an event that needs no operator.
var errWaits = errors.New("a replica is being replaced")

func waits(m catalog.Move, format string, args ...any) error {
	why := fmt.Sprintf(format, args...)
	return fmt.Errorf("%w: the move from replica %d to %d waits: %s", errWaits, m.From, m.To, why)
}

// IsTransient says whether an error ends by itself, like an election or the wait of a move.
func IsTransient(err error) bool {
	var coded *code.Error
	return errors.Is(err, errWaits) || errors.As(err, &coded) && coded.Code.Info().Class == code.ClassTransient
}

// quorumWithout is how many of the other voters must run before a replica is removed ahead of its replacement.
func quorumWithout(otherVoters int) int { return max(otherVoters/2+1, 2) }
