package node

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"

	"github.com/tierq/tierq/host"
	"github.com/tierq/tierq/host/faultnet"
	"github.com/tierq/tierq/host/freeport"
	"github.com/tierq/tierq/internal/fleettest"
	"github.com/tierq/tierq/node/api"
	"github.com/tierq/tierq/node/internal/partition"
	"github.com/tierq/tierq/queue/certs/certstest"
)

// faultFleet is the rig that starts and stops the hosts of this package's fleet tests, with the default timeouts. A
// test opens it inside fleettest.Run. partitionFleet sees its hosts through the Go client, and adminFleet calls them.
type faultFleet struct {
	*testing.T
	net     *faultnet.Net // set by openFaultFleet, like shard
	configs []Config
	adjust  func(*host.Config)
	log     *zap.Logger
	ctx     context.Context
	shard   uint64

	load *traffic // of openPairFleet

	mu    sync.Mutex
	nodes []*Node // nil: it does not run
}

// layoutOf says what a faultFleet is made of.
type layoutOf struct {
	full, witnesses int
	tls             bool
	adjust          func(*host.Config)
	config          func(*Config)
}

// newFleet lays out a fleet, and starts no host. The hosts end with the test; within bounds all waits together.
func newFleet(t *testing.T, l layoutOf, within time.Duration) *faultFleet {
	if testing.Short() {
		t.Skip("-short opens no fleet")
	}
	procs()
	f := &faultFleet{T: t, log: testLog(t, zapLevel), adjust: l.adjust, nodes: make([]*Node, l.full+l.witnesses)}
	var cancel context.CancelFunc
	f.ctx, cancel = context.WithTimeout(context.Background(), within)
	t.Cleanup(cancel)
	f.lay(l)
	t.Cleanup(f.close)
	return f
}

// openFleet starts a fleet without tenants and queues, on a sound network.
func openFleet(t *testing.T, l layoutOf, within time.Duration) *faultFleet {
	t.Helper()
	f := newFleet(t, l, within)
	f.startAll()
	return f
}

// openFaultFleet starts a fleet on a network that the test can break. It has the queue "q" of one partition in
// testTenant.
func openFaultFleet(t *testing.T, l layoutOf, within time.Duration) *faultFleet {
	t.Helper()
	f := newFleet(t, l, within)
	f.net = faultnet.New(1)
	f.adjust = func(c *host.Config) {
		if c.Faults = f.net; l.adjust != nil {
			l.adjust(c)
		}
	}
	t.Cleanup(f.net.Heal)
	f.startAll()
	f.ctx = inTenant(t, f.ctx, f.running())
	f.shard = createWhenLed(t, f.ctx, f.nodes[0], "q").Partitions[0].Shard
	namesake(t, f.ctx, f.running, "q")
	return f
}

// devFleet is openFleet with two full hosts and a witness, for a test that only calls the hosts.
func devFleet(t *testing.T, more ...func(*Config)) (*Dev, context.Context) {
	t.Helper()
	f := openFleet(t, layoutOf{full: 2, witnesses: 1, config: func(c *Config) {
		c.Admin = anyLoopbackPort
		for _, change := range more {
			change(c)
		}
	}}, 8*time.Minute)
	return f.dev(), f.ctx
}

// inDir keeps the hosts' data in dir, so that a later fleet can open them again.
func inDir(dir string) func(*Config) {
	return func(c *Config) { c.Data = filepath.Join(dir, "host-"+itoa(c.Host)) }
}

func (f *faultFleet) dev() *Dev { return &Dev{Nodes: f.running()} }

// startAll returns when the hosts have reported to each other. The catalog takes its newest level only then.
func (f *faultFleet) startAll() {
	f.Helper()
	for i := range f.configs {
		f.start(i)
	}
	for _, n := range f.running() {
		require.NoError(f, n.AwaitReady(f.ctx))
	}
	for _, n := range f.running() {
		for _, id := range f.others(n.id) {
			f.eventually("a report of each host", func() bool {
				return n.raft.Peers().CommandLevel(id) > 0 && n.raft.Peers().Answers(id)
			})
		}
	}
}

// add starts a host that the layout does not have.
func (f *faultFleet) add(c Config) *Node {
	f.Helper()
	f.mu.Lock()
	f.configs, f.nodes = append(f.configs, c), append(f.nodes, nil)
	f.mu.Unlock()
	f.start(len(f.configs) - 1)
	return f.nodes[len(f.configs)-1]
}

// lay makes the hosts' configurations.
func (f *faultFleet) lay(l layoutOf) {
	dir := f.TempDir()
	ports, err := FreePorts(3 * len(f.nodes))
	require.NoError(f, err)
	for _, port := range ports {
		f.Cleanup(func() { freeport.Put(port) })
	}
	var hosts []HostConfig
	for i := range f.nodes {
		h := HostConfig{ID: uint64(i + 1), Role: RoleFull, Raft: addr(ports[3*i]), Peer: addr(ports[3*i+1]), API: addr(ports[3*i+2]), Domain: itoa(uint64(i))}
		if i >= l.full {
			h.Role, h.API = RoleWitness, ""
		}
		hosts = append(hosts, h)
	}
	var ca *certstest.CA
	if l.tls {
		ca = certstest.NewCA(f, "hosts")
	}
	for _, h := range hosts {
		c := Config{Host: h.ID, Hosts: hosts, Admin: "off"}
		inDir(dir)(&c)
		if ca != nil {
			c.TLS = &TLSFiles{}
			c.TLS.Cert, c.TLS.Key, c.TLS.CA = ca.Files(filepath.Join(dir, "certs-"+itoa(h.ID)), time.Hour, "127.0.0.1")
		}
		if l.config != nil {
			l.config(&c)
		}
		f.configs = append(f.configs, c)
	}
}

func (f *faultFleet) start(i int) {
	f.Helper()
	n, err := open(f.configs[i], Listeners{}, f.log, f.adjust)
	require.NoError(f, err)
	f.mu.Lock()
	defer f.mu.Unlock()
	f.nodes[i] = n
}

// stop stops a host at once.
func (f *faultFleet) stop(i int) {
	f.Helper()
	f.mu.Lock()
	n := f.nodes[i]
	f.nodes[i] = nil
	f.mu.Unlock()
	require.NoError(f, n.stop())
}

func (f *faultFleet) close() { require.NoError(f, f.dev().Close()) }

// running are the hosts that run, full the full ones of them.
func (f *faultFleet) running() []*Node {
	f.mu.Lock()
	defer f.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(f.nodes), func(n *Node) bool { return n == nil })
}

func (f *faultFleet) full() []*Node {
	return slices.DeleteFunc(f.running(), func(n *Node) bool { return n.cfg.Self().Role == RoleWitness })
}

// others are the ids of all hosts but one.
func (f *faultFleet) others(id uint64) (ids []uint64) {
	for _, c := range f.configs {
		if c.Host != id {
			ids = append(ids, c.Host)
		}
	}
	return ids
}

// deaf makes a host hear nobody, mute makes nobody hear it.
func (f *faultFleet) deaf(id uint64, r faultnet.Rule) {
	f.net.Change(func(set func(from, to uint64, r faultnet.Rule)) {
		for _, o := range f.others(id) {
			set(o, id, r)
		}
	})
}

func (f *faultFleet) mute(id uint64, r faultnet.Rule) {
	f.net.Change(func(set func(from, to uint64, r faultnet.Rule)) {
		for _, o := range f.others(id) {
			set(id, o, r)
		}
	})
}

// everywhere sets a rule in all directions.
func (f *faultFleet) everywhere(r faultnet.Rule) {
	f.net.Change(func(set func(from, to uint64, r faultnet.Rule)) {
		for _, c := range f.configs {
			for _, o := range f.others(c.Host) {
				set(c.Host, o, r)
			}
		}
	})
}

// eventually waits for a state as long as the whole test may take, and else describes the hosts.
func (f *faultFleet) eventually(what string, ok func() bool) {
	f.Helper()
	if !fleettest.Poll(f.ctx, ok) {
		f.Fatalf("never seen: %s; the hosts are:\n%s", what, f.describe())
	}
}

// describe is one line for each host.
func (f *faultFleet) describe() (text string) {
	for _, n := range f.running() {
		_, at, term, ok := n.raft.Leader(f.shard)
		text += fmt.Sprintf("host %d: leader %d (%v) in term %d, level state %d, in sync %d", n.id, at, ok, term, f.level(n), n.raft.InSync(f.shard))
		for _, o := range f.others(n.id) {
			r, _ := n.raft.Peers().Reported(o, f.shard)
			text += fmt.Sprintf("; of %d: alive %v, %+v", o, n.Alive(o), r)
		}
		text += "\n"
	}
	return text
}

// leader is the host that says itself that it leads, in the greatest term of those that do; nil: none.
func (f *faultFleet) leader() (leads *Node) {
	var greatest uint64
	for _, n := range f.full() {
		if _, at, term, ok := n.raft.Leader(f.shard); ok && at == n.id && term > greatest {
			leads, greatest = n, term
		}
	}
	return leads
}

func (f *faultFleet) awaitLeader(but *Node) (leads *Node) {
	f.Helper()
	f.eventually("a leader", func() bool {
		leads = f.leader()
		return leads != nil && leads != but
	})
	return leads
}

// follower is a full host that does not lead.
func (f *faultFleet) follower() *Node {
	f.Helper()
	leads := f.awaitLeader(nil)
	for _, n := range f.full() {
		if n != leads {
			return n
		}
	}
	f.Fatal("no full host follows")
	return nil
}

// level is tierq_quorum_state as a host tells it.
func (f *faultFleet) level(n *Node) uint32 {
	q, ok := n.raft.Catalog().QueueOfShard(f.shard)
	if !ok {
		return partition.QuorumElecting
	}
	return n.member.QueueInfo(q).Partitions[0].QuorumState
}

// awaitHealthy waits until every full host says that the partition is healthy: level 2.
func (f *faultFleet) awaitHealthy() {
	f.Helper()
	f.eventually("level 2 again", func() bool {
		for _, n := range f.full() {
			if f.level(n) != partition.QuorumHealthy {
				return false
			}
		}
		return f.leader() != nil && f.leader().raft.InSync(f.shard) >= 2
	})
}

// group creates a group with its home on a host.
func (f *faultFleet) group(name string, at *Node) {
	f.Helper()
	f.eventually("group "+name, func() bool {
		_, err := at.CreateGroup(f.ctx, api.CreateGroup{Queue: "q", Name: name, HomeHost: at.id, OperationID: 1})
		return err == nil
	})
}

// home is the host of a group's home, as a host sees it.
func (f *faultFleet) home(n *Node, group string) uint64 {
	d, err := n.member.Partition(f.shard)
	if err != nil {
		return 0
	}
	g, _ := d.State().GroupByName(group)
	at, _ := n.member.View().HostOf(f.shard, g.Home)
	return at.ID
}
