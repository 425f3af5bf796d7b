//go:build linux && integration

package sqs

import (
	"cmp"
	"fmt"
	"maps"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/test/internal/rig"
	"github.com/tierq/tierq/test/internal/sqsuser"
)

// sqsCases share each kill. A case with roles runs three times: the killed host is its leader, its home, and both.
var sqsCases = []struct {
	name  string
	roles bool
	run   func(sqsScene)
}{
	{"order", true, sqsKeepsOrder},
	{"handles", true, func(s sqsScene) { sqsHonoursHandles(s, s.queue("q", nil)) }},
	{"fifo-handles", true, func(s sqsScene) { sqsHonoursHandles(s, s.queue("q.fifo", nil)) }},
	{"counts", true, sqsKeepsReceiveCounts},
	{"purge", false, sqsPurgesWhole},
	{"deleted", false, sqsKeepsDeleted},
	{"delays", false, sqsKeepsDelays},
	{"move", false, sqsMovesOnce},
}

// sqsRounds is 1 by default.
func sqsRounds() int { return max(1, rig.Flags.Rounds/2) }

// The killed host also leads the catalog, and stays down until all cases have ended.
func TestSQSKillOfOneHost(t *testing.T) {
	rig.NeedsProcesses(t)
	t.Parallel()
	u, random := sqsuser.New(rig.NewFleet(t, 3, 0)), rig.NewRand(t)
	for round := 0; round < sqsRounds() && !t.Failed(); round++ {
		victim := catalogLeader(u)
		play(u, round, random, victim, victim.Kill)
		victim.Restart()
	}
}

func TestSQSKillOfAllHosts(t *testing.T) {
	rig.NeedsProcesses(t)
	t.Parallel()
	u, random := sqsuser.New(rig.NewFleet(t, 3, 0)), rig.NewRand(t)
	for round := 0; round < sqsRounds() && !t.Failed(); round++ {
		play(u, round, random, nil, func() { u.KillAndStart(u.Hosts) })
	}
}

func catalogLeader(u sqsuser.User) (leader *rig.Host) {
	rig.Eventually(u.T, rig.ReadyWithin, "the catalog has a leader", func() error {
		status, err := u.Native.FleetStatus(u.T.Context())
		if err != nil || status.CatalogLeaderHost == 0 {
			return fmt.Errorf("none: %v", err)
		}
		leader = u.Host(status.CatalogLeaderHost)
		return nil
	})
	return leader
}

// play runs all cases at once around one kill. The victim is nil if all hosts are killed.
func play(u sqsuser.User, round int, random *rand.Rand, victim *rig.Host, kill func()) {
	for _, q := range u.Queues() { // of the last round
		if err := u.Try("DeleteQueue", object{"QueueUrl": q.Name}, nil); err != nil {
			require.ErrorContains(u.T, err, "QueueDoesNotExist") // A repeat has found the queue gone.
		}
	}
	shared := &sqsKill{imminent: make(chan struct{}), done: make(chan struct{})}
	cast := make(chan struct{}) // closed when all scenes are counted
	var scenes sync.WaitGroup
	start := func(name string, leader, home *rig.Host, run func(sqsScene)) {
		shared.prepared.Add(1)
		shared.ripe.Add(1)
		s := sqsScene{
			shared: shared, prefix: fmt.Sprintf("r%d-%s-", round, name), leader: leader, home: home,
			prepared: sync.OnceFunc(shared.prepared.Done), ripe: sync.OnceFunc(shared.ripe.Done),
		}
		scenes.Go(func() {
			defer s.ripe() // A case that has failed or is left out holds up nobody.
			defer s.prepared()
			<-cast
			u.T.Run(name, func(t *testing.T) {
				s.User = u.In(t)
				run(s)
			})
		})
	}
	for i, c := range sqsCases {
		at := cmp.Or(victim, u.Hosts[i%len(u.Hosts)])
		start(c.name, at, at, c.run)
		if c.roles && victim != nil {
			other := u.Hosts[(int(victim.ID)+i%2)%len(u.Hosts)]
			start(c.name+"-leader", victim, other, c.run)
			start(c.name+"-home", other, victim, c.run)
		}
	}
	close(cast)
	defer scenes.Wait()
	defer close(shared.done)
	shared.ripe.Wait()
	close(shared.imminent)
	<-time.After(time.Duration(random.Int64N(int64(30 * time.Millisecond)))) // The kill may hit any step of the purge.
	kill()
}

// sqsKill is one kill that many scenes share.
type sqsKill struct {
	prepared, ripe sync.WaitGroup
	imminent, done chan struct{}
}

// sqsScene is one case's part in a kill. A case prepares, calls arm, takes its last steps, calls kill, and checks.
type sqsScene struct {
	sqsuser.User
	shared         *sqsKill
	prefix         string
	leader, home   *rig.Host
	prepared, ripe func()
}

// arm waits until all cases are prepared, so that the steps after arm are just before the kill.
func (s sqsScene) arm() {
	s.prepared()
	s.shared.prepared.Wait()
}

// kill returns when the hosts have been killed.
func (s sqsScene) kill() {
	s.ripe()
	<-s.shared.done
}

// queue creates a queue with the scene's leader and home. A name that ends in .fifo makes a FIFO queue.
func (s sqsScene) queue(name string, attributes object) sqsuser.Queue {
	s.T.Helper()
	all := object{}
	if strings.HasSuffix(name, ".fifo") {
		all["FifoQueue"], all["ContentBasedDeduplication"] = "true", "true"
	}
	maps.Copy(all, attributes)
	q := s.Create(s.prefix+name, all)
	s.MoveLeaderAndHome(s.Native, q.Name, s.leader, s.home)
	return q
}
