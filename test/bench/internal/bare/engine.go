package bare

import (
	"fmt"
	"io"
	"path/filepath"
	"runtime"
	"time"

	"github.com/lni/dragonboat/v4"
	"github.com/lni/dragonboat/v4/config"
	"github.com/lni/dragonboat/v4/logger"
	"github.com/lni/dragonboat/v4/raftio"
	"github.com/lni/dragonboat/v4/raftpb"
	sm "github.com/lni/dragonboat/v4/statemachine"
	"github.com/prometheus/client_golang/prometheus"

	tierqhost "github.com/tierq/tierq/host"
	"github.com/tierq/tierq/host/raftnet"
	"github.com/tierq/tierq/wal"
)

// engine runs a shard for each queue.
type engine struct {
	*dragonboat.NodeHost
	id      int
	members map[uint64]string
	// The row's shards are first, first+1, and so on. Only open changes them, and no proposal runs then.
	first  uint64
	shards int
}

func startEngine(id int, dir string, peers []string, received prometheus.Counter) (*engine, error) {
	runtime.GOMAXPROCS(max(4, runtime.GOMAXPROCS(0))) // as TierQ's
	for _, name := range []string{"raft", "rsm", "transport", "dragonboat", "logdb", "config", "raftpb", "registry"} {
		logger.GetLogger(name).SetLevel(logger.ERROR)
	}
	if _, err := tierqhost.ApplySoftSettings(false); err != nil {
		return nil, err
	}
	c := config.NodeHostConfig{NodeHostDir: filepath.Join(dir, "engine"), RTTMillisecond: 100, RaftAddress: peers[id]}
	c.Expert.TransportFactory = transports{received}
	log := wal.Options{Dir: filepath.Join(dir, "wal"), HostID: uint64(id + 1), Registerer: prometheus.DefaultRegisterer}
	if err := wal.Configure(&c, log); err != nil {
		return nil, err
	}
	nh, err := dragonboat.NewNodeHost(c)
	members := map[uint64]string{1: peers[0], 2: peers[1], 3: peers[2]}
	return &engine{NodeHost: nh, id: id, members: members, first: 1}, err
}

func (e *engine) open(n int) error {
	for q := range e.shards {
		if err := e.StopShard(e.first + uint64(q)); err != nil {
			return err
		}
	}
	e.first, e.shards = e.first+uint64(e.shards), n
	self := uint64(e.id + 1)
	for q := range n {
		c := config.Config{ShardID: e.first + uint64(q), ReplicaID: self, ElectionRTT: 1000, HeartbeatRTT: 1}
		if q%Hosts == e.id {
			c.ElectionRTT = 5
		}
		create := func(_, _ uint64) sm.IOnDiskStateMachine { return stateless{} }
		if err := e.StartOnDiskReplica(e.members, false, create, c); err != nil {
			return err
		}
	}
	for q := e.id; q < n; { // The benchmark limits the wait.
		if leader, _, _, _ := e.GetLeaderID(e.first + uint64(q)); leader == self {
			q += Hosts
		} else {
			time.Sleep(10 * time.Millisecond)
		}
	}
	return nil
}

func (*engine) group(queue byte) byte { return queue }

func (e *engine) propose(queue byte, data []byte, _ bool, done func()) {
	request, err := e.Propose(e.GetNoOPSession(e.first+uint64(queue)), data, 20*time.Second)
	check(err)
	go func() {
		if r := <-request.AppliedC(); r.Completed() {
			request.Release()
		} else if !r.Terminated() { // The last acks of a row may meet the end of their shard.
			check(fmt.Errorf("a proposal for queue %d has failed", queue))
		}
		done()
	}()
}

// transports makes TierQ's plain transport, and counts what arrives.
type transports struct{ received prometheus.Counter }

func (transports) Validate(string) bool { return true }

func (t transports) Create(c config.NodeHostConfig, messages raftio.MessageHandler,
	chunks raftio.ChunkHandler) raftio.ITransport {
	return raftnet.NewPlain(c.GetListenAddress(), nil, func(b raftpb.MessageBatch) {
		t.received.Add(float64(len(b.Requests)))
		messages(b)
	}, chunks)
}

// stateless is a state machine that keeps nothing.
type stateless struct{}

func (stateless) Open(<-chan struct{}) (uint64, error)                 { return 0, nil }
func (stateless) Update(e []sm.Entry) ([]sm.Entry, error)              { return e, nil }
func (stateless) Lookup(any) (any, error)                              { return nil, nil }
func (stateless) Sync() error                                          { return nil }
func (stateless) PrepareSnapshot() (any, error)                        { return nil, nil }
func (stateless) SaveSnapshot(any, io.Writer, <-chan struct{}) error   { return nil }
func (stateless) RecoverFromSnapshot(io.Reader, <-chan struct{}) error { return nil }
func (stateless) Close() error                                         { return nil }
