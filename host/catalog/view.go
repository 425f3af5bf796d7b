package catalog

import (
	"cmp"
	"errors"
	"fmt"
	"hash/crc32"
	"iter"
	"maps"
	"slices"

	"github.com/tierq/tierq/queue"
)

// View is an immutable copy of the catalog at one version. Records that it returns share memory with it: they must not be
// changed. The zero *View is not valid; an empty catalog's view has Version 0.
type View struct{ d data }

// Seal makes the view of the present version, if it is not made yet, and returns it. It must not run beside Apply.
func (s *State) Seal() *View {
	if v := s.view.Load(); v != nil {
		return v
	}
	v := &View{d: s.d}
	s.d = s.d.fork()
	s.view.Store(v)
	return v
}

// Version counts the changes of the catalog; greater is newer.
func (v *View) Version() uint64 { return v.d.version }

// Fleet returns the fleet's id, zero before the fleet is formed.
func (v *View) Fleet() FleetID { return v.d.fleet }

// MACKey returns the key of the fleet's receipts.
func (v *View) MACKey() [32]byte { return v.d.macKey }

// Host returns a host.
func (v *View) Host(id uint64) (Host, bool) {
	h, ok := v.d.hosts[id]
	return h, ok
}

// Hosts returns all hosts by id.
func (v *View) Hosts() []Host {
	hosts := slices.AppendSeq(slices.Grow([]Host(nil), len(v.d.hosts)), maps.Values(v.d.hosts))
	slices.SortFunc(hosts, func(a, b Host) int { return cmp.Compare(a.ID, b.ID) })
	return hosts
}

// Queue returns a queue by name; tenant "" is DefaultTenant.
func (v *View) Queue(tenant, name string) (Queue, bool) {
	if tenant == "" {
		tenant = DefaultTenant
	}
	return v.d.queue(QueueKey{tenant, name})
}

// Queues returns a tenant's queues by name; tenant "" is DefaultTenant.
func (v *View) Queues(tenant string) []Queue { return slices.Collect(v.QueuesFrom(tenant, "")) }

// QueuesFrom yields a tenant's queues by name, beginning at a name; tenant "" is DefaultTenant.
func (v *View) QueuesFrom(tenant, name string) iter.Seq[Queue] {
	return func(yield func(Queue) bool) {
		byName := v.d.names.at(cmp.Or(tenant, DefaultTenant))
		byName.Ascend(name, func(_ string, q *Queue) bool { return yield(*q) })
	}
}

// QueueCount counts a tenant's queues; tenant "" is DefaultTenant.
func (v *View) QueueCount(tenant string) int { return int(v.d.queuesOf(cmp.Or(tenant, DefaultTenant))) }

// HasQueueOfThree says whether some queue has at least three replicas.
func (v *View) HasQueueOfThree() bool { return v.d.ofThree > 0 }

// Owners returns the tenants that have queues, by name, without StagingTenant.
func (v *View) Owners() []string {
	return slices.DeleteFunc(v.d.names.Keys(), func(name string) bool { return name == StagingTenant })
}

// AllQueues returns the queues of all tenants by tenant and name, without those that a restore is filling.
func (v *View) AllQueues() (qs []Queue) {
	for _, tenant := range v.Owners() {
		qs = slices.AppendSeq(qs, v.QueuesFrom(tenant, ""))
	}
	return qs
}

// QueueOfShard returns the queue that a shard belongs to; false for the catalog's own and for deleted ones.
func (v *View) QueueOfShard(shard uint64) (Queue, bool) {
	p, ok := v.d.placements.Get(shard)
	if !ok || p.QueueID == 0 || p.Deleted {
		return Queue{}, false
	}
	return v.QueueByID(p.QueueID)
}

// Placement returns where a shard's replicas live; also of a deleted shard, which it says. A forgotten shard has
// neither a queue nor replicas.
func (v *View) Placement(shard uint64) (Placement, bool) {
	p, ok := v.d.placements.Get(shard)
	if !ok && v.Forgotten(shard) {
		return Placement{Shard: shard, Deleted: true}, true
	}
	return p, ok
}

// Shards returns the shards that are not deleted, ascending.
func (v *View) Shards() []uint64 {
	var shards []uint64
	for shard, p := range v.d.placements.Scan {
		if !p.Deleted {
			shards = append(shards, shard)
		}
	}
	return shards
}

// ShardCount is len(Shards()).
func (v *View) ShardCount() int { return v.d.shards }

// PlacementsFrom yields the placements by shard, beginning at a shard; deleted ones until they are forgotten.
func (v *View) PlacementsFrom(shard uint64) iter.Seq[Placement] {
	return func(yield func(Placement) bool) {
		v.d.placements.Ascend(shard, func(_ uint64, p Placement) bool { return yield(p) })
	}
}

// ShardsOf returns the shards that have, or had, a replica on a host, ascending; deleted ones until they are
// forgotten.
func (v *View) ShardsOf(hostID uint64) (shards []uint64) {
	for shard, p := range v.d.placements.Scan {
		if _, ok := p.OnHost(hostID); ok {
			shards = append(shards, shard)
		}
	}
	return shards
}

// HostOf returns the host of a shard's replica.
func (v *View) HostOf(shard uint64, replica queue.ReplicaID) (Host, bool) {
	p := v.d.placements.at(shard)
	r, ok := p.Replica(replica)
	if !ok {
		return Host{}, false
	}
	return v.Host(r.HostID)
}

// The encoded view: magic, version of the layout, body, CRC-32C of all before it. A snapshot of the catalog is the same.
const viewMagic = "TQCATALG"

// The layouts: the second is the first with sections behind it, and is written when there is one.
const (
	viewVersion         = 1
	viewVersionSections = 2
)

var crcTable = crc32.MakeTable(crc32.Castagnoli)

// ErrCorrupt says that an encoded view does not match its checksum or its layout.
var ErrCorrupt = errors.New("catalog view is corrupt")

// EncodeView returns the bytes of a view; equal views have equal bytes.
func EncodeView(v *View) []byte {
	d := &v.d
	e := &encoder{b: []byte(viewMagic)}
	sections := d.sections()
	if len(sections) > 0 {
		e.u16(viewVersionSections)
	} else {
		e.u16(viewVersion)
	}
	e.u64(d.version)
	e.b = append(e.b, d.fleet[:]...)
	e.b = append(e.b, d.macKey[:]...)
	e.u64(d.nextShard)
	e.u64(d.nextQueue)
	e.u32(uint32(len(d.hosts)))
	for _, h := range v.Hosts() {
		e.host(h)
	}
	e.u32(uint32(d.queues.Len()))
	for _, byName := range d.names.Scan {
		for _, q := range byName.Scan {
			e.queue(*q)
		}
	}
	e.u32(uint32(d.placements.Len()))
	for _, p := range d.placements.Scan {
		e.placement(p)
	}
	e.u32(uint32(d.created.Len()))
	for op, queueID := range d.created.Scan {
		e.u64(op)
		e.u64(queueID)
	}
	if len(sections) > 0 {
		e.sections(sections)
	}
	e.u32(crc32.Checksum(e.b, crcTable))
	return e.b
}

// DecodeView reads what EncodeView wrote. Its errors wrap ErrCorrupt.
func DecodeView(b []byte) (*View, error) {
	d, err := decodeData(b)
	if err != nil {
		return nil, err
	}
	return &View{d: d}, nil
}

func decodeData(b []byte) (data, error) {
	if len(b) < len(viewMagic)+2+4 || string(b[:len(viewMagic)]) != viewMagic {
		return data{}, fmt.Errorf("%w: it does not begin like one", ErrCorrupt)
	}
	body, sum := b[:len(b)-4], &decoder{b: b[len(b)-4:]}
	if crc32.Checksum(body, crcTable) != sum.u32() {
		return data{}, fmt.Errorf("%w: its checksum does not match", ErrCorrupt)
	}
	d := &decoder{b: body[len(viewMagic):]}
	version := d.u16()
	if version != viewVersion && version != viewVersionSections {
		return data{}, fmt.Errorf("%w: layout version %d is not known to this binary", ErrCorrupt, version)
	}
	out := d.data()
	if version == viewVersionSections {
		d.sections(&out)
	}
	if err := d.end(); err != nil {
		return data{}, fmt.Errorf("%w: %w", ErrCorrupt, err)
	}
	out.classifyAll()
	out.history = history{tenants: out.version}
	return out, nil
}

func (d *decoder) data() data {
	out := NewState().d
	out.version = d.u64()
	copy(out.fleet[:], d.take(len(out.fleet)))
	copy(out.macKey[:], d.take(len(out.macKey)))
	out.nextShard = d.u64()
	out.nextQueue = d.u64()
	for range d.count(8) {
		h := d.host()
		out.hosts[h.ID] = h
	}
	for range d.count(8) {
		q := d.queue()
		if _, taken := out.queue(q.Key()); taken || out.queues.has(q.ID) {
			d.err = errMalformed
			break
		}
		out.putQueue(q)
	}
	for range d.count(8) {
		out.store(d.placement(), true)
	}
	for range d.count(16) {
		out.setCreation(d.u64(), d.u64())
	}
	return out
}
