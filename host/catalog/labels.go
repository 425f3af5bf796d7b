package catalog

import (
	"cmp"
	"maps"
	"slices"
	"unicode/utf8"

	"github.com/tierq/tierq/queue/code"
)

// Bounds of labels, whose size is the bytes of their keys and values. Part of the catalog's behaviour at LevelLabels.
const (
	MaxLabels          = 128
	MaxLabelKeyBytes   = 512
	MaxLabelValueBytes = 8 << 10
	MaxQueueLabelBytes = 96 << 10
	// FreeLabelBytes of each queue do not count towards the bounds of its tenant and of the fleet. So large labels
	// never keep anybody from creating a queue with small ones.
	FreeLabelBytes      = 1 << 10
	MaxTenantLabelBytes = 4 << 20
	MaxFleetLabelBytes  = 16 << 20
)

// LabelSet is an immutable and comparable set of labels. The zero value is empty.
type LabelSet struct {
	pairs string // key and value as texts, by ascending key
	count int
}

// NewLabelSet copies labels. The catalog checks their bounds.
func NewLabelSet(labels map[string]string) LabelSet {
	e := &encoder{}
	for _, key := range slices.Sorted(maps.Keys(labels)) {
		e.str(key)
		e.str(labels[key])
	}
	return LabelSet{string(e.b), len(labels)}
}

// Map returns the labels as a new map; nil if there are none.
func (l LabelSet) Map() map[string]string {
	if l.count == 0 {
		return nil
	}
	out := make(map[string]string, l.count)
	l.each(func(key, value string) { out[key] = value })
	return out
}

// each visits the labels by ascending key. The texts share the set's memory.
func (l LabelSet) each(visit func(key, value string)) {
	rest := l.pairs
	next := func() (text string) {
		n := 4 + (int(rest[0])<<24 | int(rest[1])<<16 | int(rest[2])<<8 | int(rest[3]))
		text, rest = rest[4:n], rest[n:]
		return text
	}
	for range l.count {
		visit(next(), next())
	}
}

func (l LabelSet) bytes() int { return len(l.pairs) - 8*l.count }

// counted is the part of the labels that counts towards the bounds of the tenant and the fleet.
func (l LabelSet) counted() int { return max(l.bytes()-FreeLabelBytes, 0) }

// Check returns a *code.Error if the labels exceed the bounds of one queue.
func (l LabelSet) Check() error {
	if r := l.check(); r != nil {
		return code.New(r.code, "%s", r.detail)
	}
	return nil
}

func (l LabelSet) check() (refused *refusal) {
	switch {
	case l.count > MaxLabels:
		return refuse(code.InvalidArgument, "labels: %d, a queue has at most %d: remove some", l.count, MaxLabels)
	case l.bytes() > MaxQueueLabelBytes:
		return refuse(code.InvalidArgument, "labels: %d bytes, a queue has at most %d: remove or shorten some",
			l.bytes(), MaxQueueLabelBytes)
	}
	l.each(func(key, value string) { refused = cmp.Or(refused, checkLabel(key, value)) })
	return refused
}

func checkLabel(key, value string) *refusal {
	switch {
	case key == "" || len(key) > MaxLabelKeyBytes || !utf8.ValidString(key):
		return refuse(code.InvalidArgument, "labels: key %q: use 1 to %d bytes of UTF-8", clip(key), MaxLabelKeyBytes)
	case len(value) > MaxLabelValueBytes || !utf8.ValidString(value):
		return refuse(code.InvalidArgument, "labels: the value of %q: use at most %d bytes of UTF-8",
			clip(key), MaxLabelValueBytes)
	}
	return nil
}

// SetLabels replaces all labels of a queue. Version is the Queue.LabelsVersion that the change was decided on; another
// one is refused with MutationFenced. The same again is OK, and equal labels keep their version.
type SetLabels struct {
	QueueID, Version uint64
	Labels           LabelSet
}

func (*SetLabels) tag() uint8 { return tagSetLabels }

func (c *SetLabels) encode(e *encoder) {
	e.u64(c.QueueID)
	e.u64(c.Version)
	e.labels(c.Labels)
}

func (s *State) setLabels(c *SetLabels) (bool, *refusal) {
	q, ok := s.d.queueByID(c.QueueID)
	switch {
	case s.d.level < LevelLabels:
		return false, needsLevel("labels")
	case !ok:
		return false, refuse(code.UnknownQueue, "queue %d does not exist", c.QueueID)
	case q.labels == c.Labels && (q.LabelsVersion == c.Version || q.LabelsVersion == c.Version+1):
		return false, nil
	case q.LabelsVersion != c.Version:
		return false, refuse(code.MutationFenced, "the labels of queue %s are at version %d, this was decided on %d",
			q.Name, q.LabelsVersion, c.Version)
	}
	refused := cmp.Or(c.Labels.check(), s.d.labelRoom(q.Tenant, c.Labels.counted()-q.labels.counted()))
	if refused != nil {
		return false, refused
	}
	q.label(c.Labels, c.Version+1)
	s.d.putQueue(q)
	return true, nil
}

func (q *Queue) label(l LabelSet, version uint64) {
	q.labels, q.Labels, q.LabelsVersion = l, l.Map(), version
}

// labelNew gives a queue that is being created its first labels.
func (d *data) labelNew(q *Queue, l LabelSet) *refusal {
	switch {
	case l.count == 0:
		return nil
	case d.level < LevelLabels:
		return needsLevel("labels")
	}
	q.label(l, 1)
	return cmp.Or(l.check(), d.labelRoom(q.Tenant, l.counted()))
}

// labelRoom refuses more counted bytes of labels than the tenant or the fleet has room for.
func (d *data) labelRoom(tenant string, more int) *refusal {
	if more <= 0 {
		return nil
	}
	if d.labels+more > MaxFleetLabelBytes {
		return refuse(code.LimitReached, "labels: the fleet's queues may have %d bytes of large labels: "+
			"keep this queue's within %d bytes, or shorten those of others", MaxFleetLabelBytes, FreeLabelBytes)
	}
	return d.tenantLabelRoom(tenant, more)
}

// tenantLabelRoom is labelRoom for the tenant alone. A restore is checked when its queue moves to the tenant.
func (d *data) tenantLabelRoom(tenant string, more int) *refusal {
	if more <= 0 || tenant == StagingTenant {
		return nil
	}
	if d.owned.at(tenant).labels+more > MaxTenantLabelBytes {
		return refuse(code.LimitReached, "labels: the queues of tenant %s may have %d bytes of large labels: "+
			"keep this queue's within %d bytes, or shorten those of others", tenant, MaxTenantLabelBytes,
			FreeLabelBytes)
	}
	return nil
}

func (e *encoder) labels(l LabelSet) {
	e.u32(uint32(l.count))
	e.b = append(e.b, l.pairs...)
}

// labels reads a set whose keys ascend.
func (d *decoder) labels() LabelSet {
	n := d.count(8)
	begin, last := d.b, ""
	for i := range n {
		key := d.str()
		if d.take(int(d.u32())); d.err != nil || i > 0 && key <= last {
			d.err = errMalformed
			return LabelSet{}
		}
		last = key
	}
	return LabelSet{string(begin[:len(begin)-len(d.b)]), n}
}

// createQueue reads a creation. Labels follow only if there are some, so that older hosts read every other creation.
func (d *decoder) createQueue() *CreateQueue {
	c := &CreateQueue{
		OperationID: d.u64(), Tenant: d.str(), Name: d.str(), Options: d.options(),
		Replicas: d.u32(), Witnesses: d.u32(),
	}
	if d.err == nil && len(d.b) > 0 {
		if c.Labels = d.labels(); c.Labels.count == 0 {
			d.err = errMalformed
		}
	}
	return c
}

// encodedLabels is the section of the queues that have had labels.
func (d *data) encodedLabels() []byte {
	labelled := map[uint64]*Queue{}
	for _, q := range d.queues.Scan {
		if q.LabelsVersion > 0 {
			labelled[q.ID] = q
		}
	}
	return list(labelled, func(e *encoder, id uint64, q *Queue) {
		e.u64(id)
		e.u64(q.LabelsVersion)
		e.labels(q.labels)
	})
}

// queueLabels reads the section of labels into the queues of out.
func (d *decoder) queueLabels(out *data) {
	all := map[uint64]SetLabels{}
	unlist(d, 20, all, func() (uint64, SetLabels) { return d.u64(), SetLabels{Version: d.u64(), Labels: d.labels()} })
	for id, l := range all {
		q, ok := out.queueByID(id)
		if !ok || l.Version == 0 {
			d.err = errMalformed
			return
		}
		q.label(l.Labels, l.Version)
		out.putQueue(q)
	}
}
