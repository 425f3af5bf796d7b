package engine

import (
	"errors"
	"fmt"
	"strings"
	"sync"

	"github.com/lni/dragonboat/v4/config"
	"github.com/lni/dragonboat/v4/raftio"
)

// targetPrefix begins every target. A target is the string by which dragonboat names a host in memberships, in
// bootstrap records, and as the sender of a message. With a node registry, dragonboat accepts only UUIDs as targets,
// and compares them as strings. So a host id is written as a UUID of version 8 (free form) of RFC 9562. It consists of
// the bytes "tierq\0", and the 64 bits of the id (H below) around the version and variant digits.
//
//	74696572-7100-800H-8HHH-HHHHHHHHHHHH
//	  t i e r  q      ^ the highest four bits
//
// Host 7 is 74696572-7100-8000-8000-000000000007. Part of the format; do not change.
const targetPrefix = "74696572-7100-800"

// targetDigits is the length of what follows the prefix, H-8HHH-HHHHHHHHHHHH.
const targetDigits = 19

// Target returns the UUID by which dragonboat names a host, which dragonboat calls a target. Host ids begin at 1, so
// ParseTarget refuses the result for 0.
func Target(hostID uint64) string {
	var b [len(targetPrefix) + targetDigits]byte
	n := copy(b[:], targetPrefix)
	for i, at := 0, n; at < len(b); at++ {
		switch at - n {
		case 1, 6:
			b[at] = '-'
		case 2:
			b[at] = '8'
		default:
			b[at] = "0123456789abcdef"[hostID>>(60-4*i)&0xf]
			i++
		}
	}
	return string(b[:])
}

// ParseTarget returns the id of the host that a target, dragonboat's UUID for a host, names. It accepts exactly what
// Target returns for ids from 1.
func ParseTarget(target string) (hostID uint64, err error) {
	digits, ok := strings.CutPrefix(target, targetPrefix)
	if !ok || len(digits) != targetDigits {
		return 0, fmt.Errorf("%q is not the target of a host", target)
	}
	for at := range len(digits) {
		c := digits[at]
		switch {
		case at == 1 || at == 6:
			ok = ok && c == '-'
		case at == 2:
			ok = ok && c == '8'
		case c >= '0' && c <= '9':
			hostID = hostID<<4 | uint64(c-'0')
		case c >= 'a' && c <= 'f':
			hostID = hostID<<4 | uint64(c-'a'+10)
		default:
			ok = false
		}
	}
	if !ok || hostID == 0 {
		return 0, fmt.Errorf("%q is not the target of a host", target)
	}
	return hostID, nil
}

// The errors of Resolve. The engine drops the message, as it does when a host is down, and Raft sends it again.
var (
	ErrUnknownReplica = errors.New("host of the replica is unknown")
	ErrUnknownHost    = errors.New("address of the host is unknown")
)

// Registry tells one NodeHost where the others are. A replica stays on one host for ever, and a host has an address,
// which may change at any time. The engine tells the Registry each replica's host, which it learns from memberships and
// from arriving messages. SetHost tells it each host's address, which comes from the catalog or from the configuration.
//
// # What NodeHostConfig must hold
//
//	NodeHostID:                 Target(ownHostID), from the first start on. The engine puts it into every
//	                            message as the source, and records it in NODEHOST.ID: another one is refused later.
//	                            (Its comment says that it is used in gossip mode only; it is used always.)
//	Expert.NodeRegistryFactory: registry.Factory()
//	DefaultNodeRegistryEnabled: false, and Gossip empty. Both together are refused.
//	RaftAddress:                host:port, this host's own address as SetHost on the others has it: an IPv4 address
//	                            or a host name, port 1 to 65535 (the engine accepts neither IPv6 nor port 0).
//	                            It does not identify the host, and may differ at each start.
//	ListenAddress:              optional, same form, if it is not RaftAddress.
//
// Initial members of StartReplica, and the target of every membership change, are then Target(hostID): the
// engine refuses anything that is not a UUID (ErrInvalidTarget, ErrInvalidAddress). A registry cannot be
// introduced into, or taken out of, a fleet that has data. tools.ImportSnapshot does not work with one.
//
// With MutualTLS the engine's client verifies the host part of the address given to SetHost, so certificates
// need it as a subject alternative name.
//
// # Use
//
// One Registry belongs to one NodeHost at a time; several NodeHosts in one process have one each. It may be
// given to the next NodeHost after the former was closed, and keeps its hosts. All methods may be called from
// any goroutine and none blocks.
//
// Invariants, checked by Check:
//  1. every replica's host id is ≥ 1;
//  2. every known host has a non-empty address.
type Registry struct {
	// OnConflict, if not nil, is told when something claims that a replica lives on another host than the one first
	// learned: a copied data directory, or two hosts configured with one id. The Registry keeps the host that it
	// learned first. Set it before the NodeHost is made. It is called for every message of such a sender, on the
	// receiving goroutine: it must return fast and must not call the Registry.
	OnConflict func(shardID, replicaID, hostID, claimedHostID uint64)

	mu       sync.RWMutex
	hosts    map[uint64]string
	replicas map[uint64]map[uint64]uint64 // hosts by shard and replica
}

var _ raftio.INodeRegistry = (*Registry)(nil)

// NewRegistry returns a Registry that knows no host.
func NewRegistry() *Registry {
	return &Registry{
		hosts:    make(map[uint64]string),
		replicas: make(map[uint64]map[uint64]uint64),
	}
}

// SetHost sets the address, "host:port", of a host's Raft transport. An empty address is the same as RemoveHost. The
// next message to any of the host's replicas goes there. Messages that are queued for the former address are lost,
// which Raft tolerates.
func (r *Registry) SetHost(hostID uint64, raftAddress string) {
	if raftAddress == "" {
		r.RemoveHost(hostID)
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.hosts[hostID] = raftAddress
}

// RemoveHost forgets a host's address. Its replicas stay known and get no messages.
func (r *Registry) RemoveHost(hostID uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.hosts, hostID)
}

// Address returns the address last set for a host.
func (r *Registry) Address(hostID uint64) (raftAddress string, ok bool) {
	r.mu.RLock()
	defer r.mu.RUnlock()
	address, ok := r.hosts[hostID]
	return address, ok
}

// HostOf returns the host of a replica. The Registry knows only the replicas that the engine has passed to Add. Those
// belong to the shards that run, or ran, on this host.
func (r *Registry) HostOf(shardID, replicaID uint64) (hostID uint64, ok bool) {
	r.mu.RLock()
	defer r.mu.RUnlock()
	hostID, ok = r.replicas[shardID][replicaID]
	return hostID, ok
}

// Add is called by the engine, and records that a replica lives on the host that target names. An invalid target is
// ignored; the engine never lets one into a membership. A second, different claim is reported to OnConflict, and
// ignored too.
func (r *Registry) Add(shardID, replicaID uint64, target string) {
	claimed, err := ParseTarget(target)
	if err != nil {
		return
	}
	replica := raftio.GetNodeInfo(shardID, replicaID)
	// Add is called for every message that arrives, so a known replica takes no write lock.
	if hostID, ok := r.HostOf(shardID, replicaID); ok {
		r.checkClaim(replica, hostID, claimed)
		return
	}
	r.mu.Lock()
	hostID, ok := r.replicas[shardID][replicaID]
	if r.replicas[shardID] == nil {
		r.replicas[shardID] = make(map[uint64]uint64)
	}
	if !ok {
		hostID = claimed
		r.replicas[shardID][replicaID] = claimed
	}
	r.mu.Unlock()
	r.checkClaim(replica, hostID, claimed)
}

func (r *Registry) checkClaim(replica raftio.NodeInfo, hostID, claimed uint64) {
	if hostID != claimed && r.OnConflict != nil {
		r.OnConflict(replica.ShardID, replica.ReplicaID, hostID, claimed)
	}
}

// Remove is called by the engine when a replica has left its shard.
func (r *Registry) Remove(shardID, replicaID uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if delete(r.replicas[shardID], replicaID); len(r.replicas[shardID]) == 0 {
		delete(r.replicas, shardID)
	}
}

// RemoveShard is called by the engine when this host's own replica has left the shard.
func (r *Registry) RemoveShard(shardID uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.replicas, shardID)
}

// Resolve is called by the engine for every message. It returns the address of a replica's host, and the name of the
// connection to use. All shards share one connection to a host, so their messages share writes and the other host's
// fsyncs. The name is the address: a changed address gets a new connection, and the old connection ends when it fails
// or is idle.
func (r *Registry) Resolve(shardID, replicaID uint64) (address, connection string, err error) {
	r.mu.RLock()
	defer r.mu.RUnlock()
	hostID, ok := r.replicas[shardID][replicaID]
	if !ok {
		return "", "", ErrUnknownReplica
	}
	if address, ok = r.hosts[hostID]; !ok {
		return "", "", ErrUnknownHost
	}
	return address, address, nil
}

// Close is called by the engine while its NodeHost closes. It forgets the replicas and keeps the hosts.
func (r *Registry) Close() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	clear(r.replicas)
	return nil
}

// Check returns an error that names the first invariant that does not hold.
func (r *Registry) Check() error {
	r.mu.RLock()
	defer r.mu.RUnlock()
	for shard, hosts := range r.replicas {
		for replica, hostID := range hosts {
			if hostID == 0 {
				return fmt.Errorf("invariant 1: shard %d replica %d is on host 0", shard, replica)
			}
		}
	}
	for hostID, address := range r.hosts {
		if address == "" {
			return fmt.Errorf("invariant 2: host %d has no address", hostID)
		}
	}
	return nil
}

// Factory returns what NodeHostConfig.Expert.NodeRegistryFactory must be set to, for one NodeHost to use r.
func (r *Registry) Factory() config.NodeRegistryFactory { return registryFactory{r} }

// registryFactory implements config.NodeRegistryFactory.
type registryFactory struct{ registry *Registry }

// Create is called by NewNodeHost. It fails unless NodeHostID is a result of Target. Dragonboat writes NodeHostID into
// each message as the sender, and the other hosts could not map any other value to a host id.
func (f registryFactory) Create(nodeHostID string, _ uint64, _ config.TargetValidator) (raftio.INodeRegistry, error) {
	if _, err := ParseTarget(nodeHostID); err != nil {
		return nil, fmt.Errorf("NodeHostConfig.NodeHostID must be host.Target(id): %w", err)
	}
	return f.registry, nil
}
