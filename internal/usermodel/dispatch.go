package usermodel

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	pb "github.com/tierq/tierq/queue/api/tierq/v1"
)

// The rules of docs/use/limits.md and docs/use/priorities.md.

// slowPeriod is the period of a slow rate, which is one message. Other rates bind only for moments of real time.
const slowPeriod = 10 * time.Minute

// closure is a time in which a rate or a hold keeps a key or a group from getting messages.
type closure struct {
	key     string // "": the group
	until   span
	epoch   uint64 // of the home that certainly keeps it, or everyHome; 0: no home does certainly
	spentBy string // the receipt of the delivery that has used up a rate; "" for a hold
}

// everyHome keeps a confirmed hold, and the rate that a settled or recorded delivery has used up.
const everyHome = math.MaxUint64

func (s *story) randomLimits() *pb.Limits {
	rate := func() *pb.Rate {
		fast, slow := &pb.Rate{Count: 100, PeriodMs: 1000, Burst: 2}, &pb.Rate{Count: 1, PeriodMs: ms(slowPeriod)}
		return pick(s.random, nil, nil, nil, fast, fast, slow)
	}
	return &pb.Limits{Rate: rate(), RatePerKey: rate(), MaxInFlightPerKey: pick[uint32](s.random, 0, 0, 1, 2)}
}

// changeLimits gives a group other limits, or configures the group as a program does that knows none.
func (s *story) changeLimits() error {
	if g := s.anyGroup(); g != nil && g.name != defaultGroup {
		return s.setLimits(g, pick(s.random, nil, &pb.Limits{}, s.randomLimits(), s.randomLimits()))
	}
	return nil
}

// setLimits leaves the limits out of its call if they are nil, and always the filter.
func (s *story) setLimits(g *group, limits *pb.Limits) error {
	s.note("limits of %q {%v} named=%v", g.name, limits, limits != nil)
	answer, err := s.configureGroup(g, func(c *pb.GroupConfig) { c.Limits, c.Filter = limits, nil })
	if err != nil {
		return err
	}
	if limits != nil {
		s.noteLimits(g, limits, s.during)
	}
	got, want := answer.Group.Config.Limits, g.config.Limits
	if !proto.Equal(got, want) && (got != nil || !want.IsEmpty()) {
		return fmt.Errorf("%q has the limits {%v}, not {%v}", g.name, got, want)
	}
	return nil
}

// configureGroup changes the policy that the fleet lists.
func (s *story) configureGroup(g *group, edit func(*pb.GroupConfig)) (*pb.ConfigureGroupResponse, error) {
	list, err := repeatable(&s.link, api.ListGroups, &pb.ListGroupsRequest{Queue: s.queue})
	have := groupIn(list.GetGroups(), g.adminName())
	if have == nil {
		return nil, errors.Join(err, fmt.Errorf("group %q is not listed", g.name))
	}
	edit(have.Config)
	return change(s, api.ConfigureGroup, &pb.ConfigureGroupRequest{
		Queue: s.queue, Name: g.name, Config: have.Config, ExpectedVersion: have.ConfigVersion})
}

// noteLimits notes a change at a time. Spent tokens stay spent, so a slow rate may close anything for one period.
// Holds stay, unless the group no longer tells keys apart.
func (b *books) noteLimits(g *group, limits *pb.Limits, at span) {
	g.config.Limits, g.limitsSince = limits, at
	byKey := slices.Contains(b.holds(g, never), "key")
	for i, c := range g.closures {
		if c.spentBy != "" || c.key != "" && !byKey {
			g.closures[i].epoch = 0
		}
	}
	if isSlow(limits.GetRate()) || isSlow(limits.GetRatePerKey()) {
		g.closures = append(g.closures, closure{until: at.add(slowPeriod)})
	}
}

func isSlow(r *pb.Rate) bool { return r.GetPeriodMs() == ms(slowPeriod) }

// spend notes a hand-out by the home of an epoch.
func (g *group) spend(m *message, epoch uint64, now span) {
	if !g.limitsSince.before(now) {
		epoch = 0 // The home may not have heard of the limits.
	}
	if isSlow(g.config.Limits.GetRate()) {
		g.closures = append(g.closures, closure{"", now.add(slowPeriod), epoch, g.debts[m].receipt})
	}
	if isSlow(g.config.Limits.GetRatePerKey()) && m.key != "" {
		g.closures = append(g.closures, closure{m.key, now.add(slowPeriod), epoch, g.debts[m].receipt})
	}
}

// keepSpent notes that a delivery has been settled, or its lease recorded.
func (g *group) keepSpent(receipt string) {
	for i, c := range g.closures {
		if c.spentBy == receipt && c.epoch != 0 {
			g.closures[i].epoch = everyHome
		}
	}
}

// holds lists what a release can hold.
func (b *books) holds(g *group, now span) []string {
	limits := g.config.Limits
	perKey := (limits.GetRatePerKey() != nil || limits.GetMaxInFlightPerKey() > 0) && g.limitsSince.before(now)
	if perKey || g.config.Fair || b.options.Ordering == pb.Ordering_ORDERING_KEY {
		return []string{"", "", "key", "key", "key", "group"}
	}
	return []string{"", "", "", "group"}
}

// hold notes a release with a hold. epoch is 0 unless the release was confirmed.
func (g *group) hold(m *message, what string, until span, epoch uint64) {
	switch {
	case what == "group":
		g.closures = append(g.closures, closure{"", until, epoch, ""})
	case what == "key" && m.key != "":
		g.closures = append(g.closures, closure{m.key, until, epoch, ""})
	}
}

// leasesOfKey counts the other messages of m's key whose debt satisfies a condition.
func (b *books) leasesOfKey(g *group, m *message, counts func(*message, *debt) bool) (n uint32) {
	for _, other := range b.messages {
		if d := g.debts[other]; d != nil && other != m && m.key != "" && other.key == m.key && counts(other, d) {
			n++
		}
	}
	return n
}

// mayBeThrottled says whether a limit or a hold may keep m back.
func (b *books) mayBeThrottled(g *group, m *message, now span) bool {
	closed := slices.ContainsFunc(g.closures, func(c closure) bool {
		return (c.key == "" || c.key == m.key) && !c.until.before(now)
	})
	limit := g.config.Limits.GetMaxInFlightPerKey()
	held := func(_ *message, d *debt) bool { return d.mayBeHeld(now) }
	return closed || limit > 0 && b.leasesOfKey(g, m, held) >= limit
}

// throttled says why a limit or a hold certainly keeps the home of an epoch from handing out m; "" if none does. along
// are the messages before m in the same answer.
func (b *books) throttled(g *group, m *message, along []*message, epoch uint64, now span) string {
	for _, c := range g.closures {
		if (c.key == "" || c.key == m.key) && (c.epoch == epoch || c.epoch == everyHome) && now.before(c.until) {
			return fmt.Sprintf("a rate or a hold has closed %q", c.key)
		}
	}
	held := b.leasesOfKey(g, m, func(other *message, d *debt) bool {
		return slices.Contains(along, other) || d.held(now) && !other.gone && other.endedBy == ""
	})
	if limit := g.config.Limits.GetMaxInFlightPerKey(); limit > 0 && held >= limit && g.limitsSince.before(now) {
		return fmt.Sprintf("its key has %d messages in flight", held)
	}
	return ""
}

// outranks returns a message that certainly had to go before m; nil if there is none. Call it when the books have the
// whole answer that m came in.
func (b *books) outranks(g *group, m *message, now span) *message {
	paced := g.config.Limits.GetRatePerKey() != nil || !g.limitsSince.before(now)
	limit := g.config.Limits.GetMaxInFlightPerKey()
	unsettled := func(_ *message, d *debt) bool { return d.leaseEnd != (span{}) }
	for _, other := range b.stored() {
		// The home may not have heard of a new message yet, or recorded the end of a lease that ran out. Until then
		// that lease also counts for its key.
		if other.priority > m.priority && other.endedBy == "" && other.published.before(now) && g.ready(other, now) &&
			g.awaits(other, now) && !unsettled(other, g.debts[other]) &&
			(limit == 0 || b.leasesOfKey(g, other, unsettled) < limit) &&
			!b.mayBeThrottled(g, other, now) && (!paced || other.key == "") {
			return other
		}
	}
	return nil
}
