package catalog

import (
	"maps"
	"slices"
)

// A view of the second layout has sections behind the first: a tag, and content that only the tag's reader understands, by tag. One without
// content is left out. The tags are part of the format; do not renumber.
const (
	sectionIncarnations = 1
	sectionHostStates   = 2
	sectionRemoved      = 3
	sectionMoves        = 4
	sectionJoinTokens   = 5
	sectionLevel        = 6
	sectionTenants      = 16
	sectionAccessTokens = 17
	sectionTenantBytes  = 18
	sectionTenantLimits = 19
	sectionTokenTerms   = 20
	sectionGrowths      = 24
	sectionGrowthsBegun = 25
	sectionLabels       = 32
	sectionTasks        = 33
	sectionNewLayout    = 34
	sectionRelayouts    = 35
	sectionRepairs      = 36
	sectionRedrives     = 37
	sectionTaskGrants   = 38
	sectionHolds        = 39
	sectionBackup       = 40
	sectionMessageMoves = 41
	sectionFormerOwners = 42
	sectionStandbys     = 43
	sectionRevocations  = 44
)

// section is one of them, encoded.
type section struct {
	tag  uint16
	body []byte
}

// sections returns those that have content.
func (d *data) sections() []section {
	all := []section{
		{sectionIncarnations, list(d.incarnations, func(e *encoder, id, v uint64) { e.u64(id); e.u64(v) })},
		{sectionHostStates, list(d.hostStates, func(e *encoder, id uint64, v HostState) { e.u64(id); e.u8(uint8(v)) })},
		{sectionRemoved, list(d.removed, func(e *encoder, id uint64, _ bool) { e.u64(id) })},
		{sectionMoves, list(d.moves, func(e *encoder, _ uint64, m Move) { e.move(m) })},
		{sectionJoinTokens, list(d.joinTokens, func(e *encoder, _ uint64, t JoinToken) { e.joinToken(t) })},
		{sectionLevel, d.encodedLevel()},
		{sectionTenants, listTable(&d.tenants, (*encoder).tenant)},
		{sectionAccessTokens, listTable(&d.accessTokens, (*encoder).accessToken)},
		{sectionTenantBytes, list(d.tenantBytes(), func(e *encoder, id, v uint64) { e.u64(id); e.u64(v) })},
		{sectionTenantLimits, list(d.tenantLimits(), func(e *encoder, id uint64, l Limits) { e.u64(id); e.limits(l) })},
		{sectionTokenTerms, d.encodedTerms()},
		{sectionGrowths, listTable(&d.growths, (*encoder).growth)},
		{sectionGrowthsBegun, list(d.growthsBegun(), func(e *encoder, id, v uint64) { e.u64(id); e.u64(v) })},
		{sectionLabels, d.encodedLabels()},
		{sectionTasks, listTable(&d.tasks, func(e *encoder, tasks []Task) { encodeEach(e, tasks, e.task) })},
		{sectionNewLayout, d.encodedNewLayout()},
		{sectionRelayouts, listTable(&d.relayouts, (*encoder).relayout)},
		{sectionRepairs, list(d.repairs, (*encoder).repair)},
		{sectionRedrives, listTable(&d.redrives, func(e *encoder, all []Redrive) { encodeEach(e, all, e.redrive) })},
		{sectionTaskGrants, d.encodedTaskGrants()},
		{sectionHolds, list(d.holds, func(e *encoder, _ uint64, h Hold) { e.hold(h) })},
		{sectionBackup, d.encodedBackup()},
		{sectionMessageMoves, listTable(&d.messageMoves, func(e *encoder, all []MessageMove) {
			encodeEach(e, all, e.messageMove)
		})},
		{sectionFormerOwners, d.encodedFormerOwners()},
		{sectionStandbys, list(d.standbys, func(e *encoder, id uint64, _ bool) { e.u64(id) })},
		{sectionRevocations, d.encodedRevocations()},
	}
	return slices.DeleteFunc(all, func(s section) bool { return s.body == nil })
}

// list encodes a map by key, nil if it is empty.
func list[V any](m map[uint64]V, record func(*encoder, uint64, V)) []byte {
	if len(m) == 0 {
		return nil
	}
	e := &encoder{}
	e.u32(uint32(len(m)))
	for _, k := range slices.Sorted(maps.Keys(m)) {
		record(e, k, m[k])
	}
	return e.b
}

func (e *encoder) sections(all []section) {
	e.u32(uint32(len(all)))
	for _, s := range all {
		e.u16(s.tag)
		e.str(string(s.body))
	}
}

// sections reads them into out. They ascend, and none is empty, so that equal views have equal bytes.
func (d *decoder) sections(out *data) {
	n, last := d.count(6), uint16(0)
	if n == 0 {
		d.err = errMalformed
	}
	for range n {
		tag, body := d.u16(), d.str()
		if d.err != nil {
			return
		}
		if tag <= last {
			d.err = errMalformed
			return
		}
		last = tag
		in := &decoder{b: []byte(body)}
		in.section(tag, out)
		if err := in.end(); err != nil {
			d.err = err
			return
		}
	}
}

func (d *decoder) section(tag uint16, out *data) {
	switch tag {
	case sectionIncarnations:
		unlist(d, 16, out.incarnations, func() (uint64, uint64) { return d.u64(), d.u64() })
	case sectionHostStates:
		unlist(d, 9, out.hostStates, func() (uint64, HostState) { return d.u64(), HostState(d.u8()) })
	case sectionRemoved:
		unlist(d, 8, out.removed, func() (uint64, bool) { return d.u64(), true })
	case sectionRevocations:
		if out.revocations = d.u64(); out.revocations == 0 {
			d.err = errMalformed
		}
	case sectionStandbys:
		unlist(d, 8, out.standbys, func() (uint64, bool) { return d.u64(), true })
	case sectionMoves:
		unlist(d, moveBytes, out.moves, func() (uint64, Move) { m := d.move(); return m.Shard, m })
	case sectionJoinTokens:
		unlist(d, 48, out.joinTokens, func() (uint64, JoinToken) { t := d.joinToken(); return t.ID, t })
	case sectionTenants:
		unlistEach(d, tenantBytes, func() uint64 { t := d.tenant(); out.setTenant(t); return t.ID })
	case sectionAccessTokens:
		unlistEach(d, accessTokenBytes, func() uint64 { t := d.accessToken(); out.setToken(t); return t.ID })
	case sectionTenantBytes:
		limits := map[uint64]uint64{}
		unlist(d, 16, limits, func() (uint64, uint64) { return d.u64(), d.u64() })
		if d.err == nil && !out.setTenantBytes(limits) {
			d.err = errMalformed
		}
	case sectionLevel:
		out.level = d.level()
		out.wasSingle = out.level > LevelSingle && d.bool()
	case sectionTasks:
		unlistEach(d, 4+taskBytes, func() uint64 { id, all := d.tasksOfSource(); out.tasks.Set(id, all); return id })
	case sectionTaskGrants:
		d.taskGrants(out)
	case sectionNewLayout:
		if out.newLayout = d.layout(); !out.newLayout.Replicated() {
			d.err = errMalformed
		}
	case sectionRelayouts:
		d.relayouts(out)
	case sectionRepairs:
		unlist(d, repairBytes, out.repairs, d.repair)
	case sectionRedrives:
		unlistEach(d, 4+redriveBytes, func() uint64 { return d.redrivesOfQueue(out) })
	case sectionFormerOwners:
		unlistEach(d, 8+4, func() uint64 { return d.formerOwnersOfQueue(out) })
	case sectionMessageMoves:
		unlistEach(d, 4+messageMoveBytes, func() uint64 { return d.messageMovesOfQueue(out) })
	case sectionHolds:
		unlist(d, holdBytes, out.holds, func() (uint64, Hold) { h := d.hold(); return h.ID, h })
	case sectionBackup:
		if out.backupMs = d.u64(); out.backupMs == 0 {
			d.err = errMalformed
		}
	case sectionLabels:
		d.queueLabels(out)
	case sectionTenantLimits:
		d.tenantLimits(out)
	case sectionTokenTerms:
		d.tokenTerms(out)
	case sectionGrowths:
		unlistEach(d, growthBytes, func() uint64 { g := d.growth(); out.growths.Set(g.QueueID, g); return g.QueueID })
	case sectionGrowthsBegun:
		times := map[uint64]uint64{}
		unlist(d, 16, times, func() (uint64, uint64) { return d.u64(), d.u64() })
		if d.err == nil && !out.setGrowthsBegun(times) {
			d.err = errMalformed
		}
	default:
		d.err = errMalformed
	}
}

// unlist reads what list wrote; keys must ascend.
func unlist[V any](d *decoder, size int, m map[uint64]V, record func() (uint64, V)) {
	unlistEach(d, size, func() uint64 { k, v := record(); m[k] = v; return k })
}

// unlistEach is unlist for a record that stores itself, and returns its key.
func unlistEach(d *decoder, size int, record func() uint64) {
	n := d.count(size)
	if n == 0 {
		d.err = errMalformed
	}
	var last uint64
	for i := range n {
		k := record()
		if d.err != nil || i > 0 && k <= last {
			d.err = errMalformed
			return
		}
		last = k
	}
}
