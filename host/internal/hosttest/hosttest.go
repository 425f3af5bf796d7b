// Package hosttest has what the tests of a host's parts share: the lowest parts of a host without files, ports or a
// running engine, sample placements and messages, and access to private fields. Only tests may import it.
package hosttest

import (
	"reflect"
	"sync"
	"testing"

	"github.com/lni/dragonboat/v4/raftpb"
	"github.com/stretchr/testify/require"
	"go.uber.org/zap"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/host/internal/datadir"
	"github.com/tierq/tierq/host/internal/engine"
	"github.com/tierq/tierq/host/internal/env"
	"github.com/tierq/tierq/host/internal/fleetview"
	"github.com/tierq/tierq/host/internal/quarantine"
	"github.com/tierq/tierq/queue"
)

// Parts are the parts of host 1 that most other parts use. The engine is closed, so it knows no leader.
type Parts struct {
	Env       *env.Env
	Engine    *engine.Engine
	Roster    *fleetview.Roster
	Standings *quarantine.Table
}

// NewParts returns the parts of a host whose catalog is empty, and whose configuration lists the given hosts.
func NewParts(t testing.TB, listed ...catalog.Host) *Parts {
	e := env.New(env.Options{HostID: 1, Log: zap.NewNop()})
	t.Cleanup(e.Tasks.Stop)
	p := &Parts{Env: e, Engine: engine.New(e, engine.Options{ExecWorkers: 1})}
	p.Engine.Close()
	cache := fleetview.NewCache(fleetview.CacheOptions{
		Self: 1, Log: e.Log, Identity: &datadir.Identity{}, Status: fleetview.NewStatus(e.Log, e.Tasks),
		Book: fleetview.NewAddressBook(listed, p.Engine.Registry().SetHost),
	})
	p.Roster = fleetview.New(cache, fleetview.Options{Local: p.Engine, Uptime: e.Tasks.Uptime})
	p.Standings = &quarantine.Table{Roster: p.Roster, Local: p.Engine}
	return p
}

// Witnessed returns parts in whose catalog the first queue's shard has two full replicas and a witness. Replica n is on
// host n.
func Witnessed(t testing.TB) *Parts {
	t.Helper()
	s, index := catalog.NewState(), uint64(0)
	apply := func(c catalog.Command) {
		index++
		r := s.Apply(index, c)
		require.NoError(t, r.Err())
	}
	apply(&catalog.InitFleet{FleetID: catalog.FleetID{1}, Members: []catalog.Replica{
		{ID: 1, HostID: 1, Birth: catalog.BirthInitial}, {ID: 2, HostID: 2, Birth: catalog.BirthInitial},
	}})
	for id := uint64(1); id <= 3; id++ {
		host := catalog.Host{ID: id, Role: catalog.HostFull, RaftAddr: "h:1", PeerAddr: "h:2", ClientAddr: "h:3"}
		if id == 3 {
			host.Role, host.ClientAddr = catalog.HostWitness, ""
		}
		apply(&catalog.RegisterHost{Host: host})
	}
	c := &catalog.CreateQueue{OperationID: 1, Name: "q", Replicas: 2, Witnesses: 1}
	c.Options.EnsureDefaults()
	apply(c)
	p := NewParts(t)
	p.Roster.Set(s.Seal())
	return p
}

// AddReplica makes the engine count a full replica of the first queue's shard as running. Nothing is started.
func (p *Parts) AddReplica(id queue.ReplicaID) *engine.Replica {
	run := p.Engine.NewReplica(catalog.FirstQueueShard, id, false)
	Field[sync.Map](p.Engine, "replicas").Store(run.Shard, run)
	return run
}

// ThreeFull returns a placement of three started full replicas, on the hosts 1 to 3.
func ThreeFull() (p catalog.Placement) {
	for id := uint64(1); id <= 3; id++ {
		p.Replicas = append(p.Replicas, catalog.Replica{
			ID: queue.ReplicaID(id), HostID: id, Birth: catalog.BirthInitial, State: catalog.ReplicaStarted,
		})
	}
	return p
}

// Replicate returns a message of replica 1 in term 1, with empty entries that follow the index prev.
func Replicate(shard, to, prev uint64, entries int) raftpb.Message {
	return raftpb.Message{
		Type: raftpb.Replicate, ShardID: shard, From: 1, To: to, Term: 1, LogIndex: prev,
		Entries: make([]raftpb.Entry, entries),
	}
}

// Field returns a pointer to a private field of a part. It lets a test of whole hosts inject a fault without an
// exported name that only tests would use. Each step of the path is a field's name or a map's key. Field panics if the
// path or T is wrong, and takes no lock.
func Field[T any](part any, path ...any) *T {
	v := reflect.ValueOf(part)
	for _, step := range path {
		if v = reflect.Indirect(v); v.Kind() == reflect.Map {
			v = v.MapIndex(reflect.ValueOf(step))
		} else {
			v = v.FieldByName(step.(string))
		}
	}
	return reflect.NewAt(v.Type(), v.Addr().UnsafePointer()).Interface().(*T)
}
