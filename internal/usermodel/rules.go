package usermodel

import (
	"fmt"
	"slices"
	"time"

	pb "github.com/tierq/tierq/queue/api/tierq/v1"
)

// retentionBlock is the number of addresses that retention by count or bytes removes at a time.
const retentionBlock = 4096

// books hold what a user can know of one queue. Their methods are the docs' rules, and call nothing.
type books struct {
	options  *pb.QueueOptions
	messages []*message // by address
	groups   []*group
	last     uint64 // address
	quota    int    // of the tenant, in bytes; 0: none
	// quotaFull is when the quota may last have been full, if unmatched messages count too.
	quotaFull span
	letters   map[letter]bool     // in the dead-letter queue
	returns   int                 // of letters, as new messages
	dedupIDs  map[string]*message // the message that last took each id
}

// message is an acknowledged message.
type message struct {
	address        uint64
	body, key      string
	kind           string // its header for filters
	priority       uint32
	published, due span
	stamp          uint64 // the time of the publish as browse shows it
	delayed        bool
	life           time.Duration // 0: no end

	keptUntil span // for a group that starts before the first one
	owned     bool // by a group, since keptUntil was set
	filtered  bool
	scheduled bool

	unmatched  *span    // since when no group matches it; nil: some group has, or none has judged it
	refiltered bool     // a filter has refused it after its publish
	givenUp    bool     // a deleted or reset group left it unfinished, and it may have ended before that
	crowded    bool     // as an unmatched message, it was beyond a limit or the quota
	only       *group   // to which it has returned from the dead-letter queue, or which has recovered it as a copy
	others     []*group // the groups at the time of its return
	isCopy     bool     // no other group ever gets it

	handedOut bool
	buried    bool // by an operator, which keeps its dedup id as a failure does
	got       bool // certainly, in the sense of the rule for dedup ids
	endedBy   rule // may have removed the message since browse last showed it
	unlisted  bool // at the last browse
	gone      bool // certainly, since goneAt at the latest
	goneAt    span
	lost      bool
	// mayBeDropped says that a limit may have removed the message before a purge or a cancel did.
	mayBeDropped bool
}

type group struct {
	name   string
	config *pb.GroupConfig
	choice choice
	next   *choice // of the file that is being applied
	epoch  uint64  // of the last reset
	debts  map[*message]*debt
	copied map[*message]bool // to the dead-letter queue
	// exporting are the copied dead letters that the group may still list.
	exporting map[*message]bool
	// The messages that the group's start covers, and those of them that its filter has matched.
	covers, matched map[*message]bool
	recovered       map[*message]bool // as a copy; a reset keeps these

	// The group counts its backlog, the messages above lastAtStart, and those that its last reset has passed over.
	backlog     map[*message]terms // uncounted if the message may have been gone at the start
	lastAtStart uint64
	passed      tally
	ended       map[*message]terms // the debts that the group has finished

	limitsSince span // the last change of its limits
	closures    []closure
}

// debt is a message that a group should have and has not finished.
type debt struct {
	dead      bool
	mayBeDead bool  // the last attempt was handed out, and its end was not seen
	retry     span  // the end of the delay of a nack or a release
	redriven  *span // nil: never
	receipt   string
	leaseEnd  span
	recorded  bool // the lease survives its home
	losses    int  // the leases that have ended without a settle
}

func (m *message) String() string { return fmt.Sprint("#", m.address) }

func (m *message) size() int {
	n := len(m.body) + len(m.key)
	if m.kind != "" {
		n += len(typeHeader) + len(m.kind)
	}
	if m.scheduled {
		n += scheduleHeaderBytes
	}
	return n
}

// is says whether a listed message has the fields of m, which may be nil.
func (m *message) is(b *pb.BrowsedMessage) bool {
	return m != nil && m.body == string(b.Body) && m.key == string(b.Key) && m.priority == b.Priority &&
		m.kind == headerOf(b.Headers, typeHeader)
}

func (m *message) remove(by rule, at span) {
	m.gone, m.goneAt, m.endedBy, m.mayBeDropped = true, at, by, m.endedBy.drops()
}

// lifeEnd returns when the message expires for the group that has d, or for any other if d is nil.
func (m *message) lifeEnd(d *debt) span {
	switch {
	case m.life == 0:
		return never
	case d != nil && d.redriven != nil:
		return d.redriven.orLater(m.due).add(m.life) // A buried message may not be due yet.
	}
	return m.due.add(m.life)
}

// held says whether a consumer certainly has a lease.
func (d *debt) held(now span) bool { return d.recorded && now.before(d.leaseEnd) }

func (d *debt) mayBeHeld(now span) bool { return !d.leaseEnd.before(now) }

func (d *debt) endLease() { d.leaseEnd, d.recorded = span{}, false }

// wants says whether the group certainly still wants m.
func (g *group) wants(m *message, now span) bool {
	d := g.debts[m]
	return d != nil && (d.dead || d.held(now) || now.before(m.lifeEnd(d)))
}

// awaits says whether the group certainly wants m, and not as a dead letter.
func (g *group) awaits(m *message, now span) bool {
	d := g.debts[m]
	return g.wants(m, now) && !d.dead && (!d.mayBeDead || d.held(now))
}

// mayAwait is false if m has certainly ended for the group or is its dead letter.
func (g *group) mayAwait(m *message, now span) bool {
	d := g.debts[m]
	return d != nil && !d.dead && (d.mayBeHeld(now) || !m.lifeEnd(d).before(now))
}

// ready says whether m certainly waits for nothing but its key and a consumer.
func (g *group) ready(m *message, now span) bool {
	d := g.debts[m]
	return g.wants(m, now) && !d.dead && !d.mayBeHeld(now) && d.retry.before(now) && (!m.delayed || m.due.before(now))
}

// stored returns the messages that are not known to be gone and satisfy all conditions.
func (b *books) stored(conditions ...func(*message) bool) []*message {
	return slices.DeleteFunc(slices.Clone(b.messages), func(m *message) bool {
		return m.gone || slices.ContainsFunc(conditions, func(holds func(*message) bool) bool { return !holds(m) })
	})
}

func (b *books) find(address uint64) *message {
	if i := slices.IndexFunc(b.messages, func(m *message) bool { return m.address == address }); i >= 0 {
		return b.messages[i]
	}
	return nil
}

// start gives a new or reset group its stored messages.
func (b *books) start(g *group, at *pb.Start, now span) {
	before, first := g.debts, g.debts == nil && len(b.groups) == 1
	gets := b.stored(func(m *message) bool {
		return at.At != "latest" && m.address >= at.Address && m.stamp >= at.UnixMs
	})
	b.restartCounts(g, gets, now)
	g.debts, g.copied = map[*message]*debt{}, map[*message]bool{}
	g.covers, g.matched = map[*message]bool{}, map[*message]bool{}
	if before == nil {
		g.recovered = map[*message]bool{}
	}
	for _, m := range gets {
		awaited := first || before[m] != nil || m.kept(now)
		m.unlisted, m.owned = false, true
		if m.only == nil || m.only == g || b.reclaims() && !m.isCopy && !slices.Contains(m.others, g) {
			g.offer(m)
		}
		if g.covers[m] = true; !g.matched[m] {
			if m.refiltered = true; awaited {
				b.noteUnmatched(m, now)
			}
		}
	}
	b.giveUp(before, now)
}

// offer makes m a debt of the group, if its present filter matches.
func (g *group) offer(m *message) {
	if g.covers[m] = true; g.takes(m) {
		g.debts[m], g.matched[m], m.unmatched = &debt{}, true, nil
	} else {
		m.filtered = true
	}
}

// mayLinger says whether m may be stored though browse does not show it. Browse leaves out a message that all groups
// of a work queue have finished, but a group that comes before the removal still gets the message.
func (b *books) mayLinger(m *message, now span) bool {
	return b.reclaims() && !slices.ContainsFunc(b.groups, func(g *group) bool { return g.wants(m, now) })
}

// unsent says whether m is a dead letter that has not reached its dead-letter queue, and that no rule ends.
func (b *books) unsent(m *message) bool {
	return (m.endedBy == byLife || m.endedBy == byFinish) && slices.ContainsFunc(b.groups, func(g *group) bool {
		return g.debts[m] != nil && g.debts[m].dead
	})
}

func (b *books) beyondAge(m *message, now span) bool {
	age := duration(b.options.RetainMs)
	return age > 0 && !now.before(m.due.add(age)) && !slices.ContainsFunc(b.groups, func(g *group) bool {
		return g.awaits(m, now) && g.debts[m].redriven != nil && now.before(g.debts[m].redriven.add(age))
	})
}

func (b *books) beyondSize(m *message) bool {
	o := b.options
	if o.RetainMessages == 0 && o.RetainBytes == 0 {
		return false
	}
	count, bytes := b.sizeFrom(m.address + 1)
	return o.RetainMessages > 0 && count >= o.RetainMessages || o.RetainBytes > 0 && bytes >= o.RetainBytes
}

func (b *books) sizeFrom(address uint64) (count, bytes uint64) {
	for _, m := range b.messages {
		if !m.gone && m.address >= address {
			count, bytes = count+1, bytes+uint64(m.size())
		}
	}
	return count, bytes
}

// sameKey returns the other stored messages with which m takes turns.
func (b *books) sameKey(m *message) []*message {
	if b.options.Ordering != pb.Ordering_ORDERING_KEY || m.key == "" {
		return nil
	}
	return b.stored(func(other *message) bool { return other != m && other.key == m.key })
}

// owed returns a message that the group must get, or list as dead, if its consumer goes on asking; nil if none.
func (b *books) owed(g *group, now span) *message {
	held := b.stored(func(m *message) bool { return g.debts[m] != nil && g.debts[m].mayBeHeld(now) })
	if b.options.Paused || g.config.Paused || g.config.MaxInFlight > 0 && len(held) >= int(g.config.MaxInFlight) {
		return nil
	}
	for _, m := range b.stored() {
		// A redriven message may wait behind later messages of its key.
		mayBlock := func(other *message) bool {
			return g.mayAwait(other, now) && !g.ready(other, now) &&
				(other.address < m.address || g.debts[m].redriven != nil)
		}
		if g.ready(m, now) && !slices.ContainsFunc(b.sameKey(m), mayBlock) && !b.mayBeThrottled(g, m, now) {
			return m
		}
	}
	return nil
}

// objection says why the group must not get m now; "" if it may.
func (b *books) objection(g *group, m *message, now span) string {
	d := g.debts[m]
	switch {
	case d == nil:
		return "the group has finished it, starts behind it, or has filtered it"
	case m.gone && m.goneAt.before(now):
		return "it was removed"
	case d.dead:
		return "it is a dead letter"
	case d.held(now):
		return "a consumer holds it"
	case now.before(m.due) || now.before(d.retry):
		return "it is not due"
	case m.lifeEnd(d).before(now):
		return "its life is over"
	}
	for _, other := range b.sameKey(m) {
		if m.endedBy != "" || other.endedBy != "" || !g.awaits(other, now) {
			continue
		}
		if o := g.debts[other]; o.held(now) || other.address < m.address && o.redriven == nil {
			return fmt.Sprint(other, " has its key")
		}
	}
	return ""
}

// dedup says whether the id of first is certainly known now, or certainly free.
func (b *books) dedup(first *message, now span) (known, free bool) {
	if first == nil {
		return false, true
	}
	windowEnd, lifeEnd := first.published.add(duration(b.options.DedupMs)), first.lifeEnd(nil)
	removed := b.removedForAll(first)
	lives := first.endedBy == "" && !removed && !first.mayBeUnmatched() && now.before(lifeEnd)
	known = now.before(windowEnd) && (first.got || lives)
	free = windowEnd.before(now) || !first.got && !first.handedOut &&
		!first.buried && (first.gone || removed || lifeEnd.before(now))
	return known, free
}

// removedForAll says whether an operator has removed m from a group, and no other group still has m.
func (b *books) removedForAll(m *message) bool {
	return slices.ContainsFunc(b.groups, func(g *group) bool { return g.ended[m] == asRemoved }) &&
		!slices.ContainsFunc(b.groups, func(g *group) bool { return g.debts[m] != nil })
}

// mayBeTooLate says whether the queue may refuse to make a message due at that time.
func (b *books) mayBeTooLate(published, due span) bool {
	return b.options.RetainMs > 0 && !due.before(published.add(duration(b.options.RetainMs)))
}
