package usermodel

import (
	"fmt"
	"slices"
	"time"

	pb "github.com/tierq/tierq/queue/api/tierq/v1"
)

const (
	defaultGroup = ""
	maxGroups    = 3
	// configureWait is less than the time for which a host waits until its replica has a queue's new options. After
	// that time the host answers all the same.
	configureWait = 4 * time.Second
)

func (s *story) anyGroup() *group {
	if len(s.groups) == 0 {
		return nil
	}
	return pick(s.random, s.groups...)
}

// adminName is the group's name in calls that do not take "" for the default group.
func (g *group) adminName() string {
	if g.name == defaultGroup {
		return "$default"
	}
	return g.name
}

// randomStart needs a fresh audit, which tells the messages' stamps.
func (s *story) randomStart() *pb.Start {
	starts := []*pb.Start{{At: "earliest"}, {At: "earliest"}, {At: "latest"}}
	if len(s.messages) > 0 {
		m := pick(s.random, s.messages...)
		starts = append(starts, &pb.Start{At: "address", Address: m.address})
		if unseen := s.stored(func(m *message) bool { return m.stamp == 0 }); len(unseen) == 0 && m.stamp > 0 {
			starts = append(starts, &pb.Start{At: "time", UnixMs: m.stamp})
		}
	}
	return pick(s.random, starts...)
}

func (s *story) createGroup() error {
	if err := s.audit(); err != nil || len(s.groups) >= maxGroups {
		return err
	}
	return s.addGroup(s.randomStart())
}

func (s *story) addGroup(start *pb.Start) error {
	s.serial++
	g := &group{name: fmt.Sprint("g", s.serial), config: &pb.GroupConfig{
		MaxAttempts:          pick[uint32](s.random, 1, 2, 5),
		DelaysMs:             []uint64{5},
		MaxInFlight:          pick[uint32](s.random, 0, 0, 0, 3),
		RecordAfterMs:        pick[uint64](s.random, 0, 100),
		SingleActiveConsumer: s.oneIn(5),
		DeadLetterQueue:      pick(s.random, "", s.letterQueue, s.letterQueue),
	}}
	if g.config.Fair = s.options.Ordering == pb.Ordering_ORDERING_NONE && s.oneIn(4); s.oneIn(2) {
		g.config.Limits = s.randomLimits()
	}
	g.choice = s.randomChoice()
	if g.config.Filter = g.choice.filter(); s.broad && len(s.groups) < 2 { // one group of each kind
		g.config.DeadLetterQueue = []string{s.letterQueue, ""}[len(s.groups)]
	}
	s.note("create %q {%v} start {%v}", g.name, g.config, start)
	request := &pb.CreateGroupRequest{Queue: s.queue, Name: g.name, Config: g.config, Start: start}
	if _, err := change(s, api.CreateGroup, request); err != nil {
		return err
	}
	s.groups = append(s.groups, g)
	if s.start(g, start, s.during); len(s.groups) == 1 {
		s.keepSkipped(g, s.during)
	}
	return s.audit()
}

// useDefaultGroup creates the default group by a first receive.
func (s *story) useDefaultGroup() error {
	if s.broad || s.options.Paused ||
		slices.ContainsFunc(s.groups, func(g *group) bool { return g.name == defaultGroup }) {
		return nil
	}
	g := &group{name: defaultGroup, config: &pb.GroupConfig{MaxAttempts: 5}}
	s.note("first receive of the default group")
	answer, err := s.receive(g, 1)
	if err != nil {
		return err
	}
	s.groups = append(s.groups, g)
	s.start(g, &pb.Start{At: "earliest"}, s.during)
	return s.work(g, answer, g.verbs())
}

func (s *story) resetGroup() error {
	g := s.anyGroup()
	if g == nil || g.config.DeadLetterQueue != "" { // a copy does not tell whether its letter died before the reset
		return nil
	}
	if err := s.audit(); err != nil {
		return err
	}
	start := s.randomStart()
	s.note("reset %q {%v}", g.name, start)
	answer, err := change(s, api.ResetGroup, &pb.ResetGroupRequest{Queue: s.queue, Name: g.adminName(), Start: start})
	if err != nil {
		return err
	}
	g.epoch = answer.Group.Epoch
	s.start(g, start, s.during)
	s.use(resets)
	return s.audit()
}

func (s *story) deleteGroup() error {
	g := s.anyGroup()
	if g == nil || g.name == defaultGroup { // a delivery does not tell which of two groups of one name it is for
		return nil
	}
	s.note("delete %q", g.name)
	if _, err := change(s, api.DeleteGroup, &pb.DeleteGroupRequest{Queue: s.queue, Name: g.name}); err != nil {
		return err
	}
	s.groups = slices.DeleteFunc(s.groups, func(other *group) bool { return other == g })
	s.giveUp(g.debts, s.during)
	for _, m := range s.messages {
		if len(s.groups) == 0 { // All wait for a first group.
			m.unmatched = nil
		}
	}
	return s.audit()
}

func (s *story) pauseGroup() error {
	if g := s.anyGroup(); g != nil {
		return s.setPaused(g, !g.config.Paused)
	}
	return nil
}

func (s *story) setPaused(g *group, paused bool) (err error) {
	switch {
	case paused == g.config.Paused:
		return nil
	case paused:
		_, err = change(s, api.PauseGroup, &pb.PauseGroupRequest{Queue: s.queue, Name: g.adminName()})
	default:
		_, err = change(s, api.ResumeGroup, &pb.ResumeGroupRequest{Queue: s.queue, Name: g.adminName()})
	}
	s.note("%q paused=%v", g.name, paused)
	g.config.Paused = paused
	s.use(pauses)
	return err
}

func (s *story) configure() error {
	if s.clock().Sub(s.began) < time.Minute {
		return nil // before the first jump a host may have no replica to wait for
	}
	return s.setOptions(func(o *pb.QueueOptions) {
		o.TtlMs, o.Paused = randomQueueLife(s.random), !o.Paused && s.oneIn(4)
		if s.oneIn(3) {
			o.RetainMs /= 2
		}
	})
}

func (s *story) setOptions(edit func(*pb.QueueOptions)) error {
	described, err := repeatable(&s.link, api.DescribeQueue, &pb.DescribeQueueRequest{Name: s.queue})
	if err != nil {
		return err
	}
	edit(s.options)
	s.options.Version = max(s.options.Version, described.Queue.Options.Version)
	s.note("configure {%v}", s.options)
	began := s.clock()
	_, err = change(s, api.ConfigureQueue, &pb.ConfigureQueueRequest{Queue: s.queue, Options: s.options})
	if err == nil && s.clock().Sub(began) > configureWait {
		return fmt.Errorf("%w: the partition may not have its new options yet", errUndecided)
	}
	return err
}

func (s *story) purge() error {
	if stored := s.stored(); len(stored) > 0 {
		return s.purgeTo(pick(s.random, stored...).address)
	}
	return nil
}

func (s *story) purgeTo(address uint64) error {
	s.note("purge to #%d", address)
	request := &pb.PurgeQueueRequest{Queue: s.queue, ToAddress: address}
	if address == s.last {
		request = &pb.PurgeQueueRequest{Queue: s.queue, All: true}
	}
	if _, err := change(s, api.PurgeQueue, request); err != nil {
		return err
	}
	for _, m := range s.stored(func(m *message) bool { return m.address <= address }) {
		m.remove(byPurge, s.during)
		s.use(purges)
	}
	return nil
}

// deadLetter returns a dead letter that stays in the queue, or a nil message.
func (s *story) deadLetter() (*group, *message) {
	g := s.anyGroup()
	if g == nil || g.config.DeadLetterQueue != "" {
		return nil, nil
	}
	dead := s.stored(func(m *message) bool { return g.debts[m] != nil && g.debts[m].dead })
	if len(dead) == 0 {
		return nil, nil
	}
	return g, pick(s.random, dead...)
}

func (s *story) redrive() error {
	g, m := s.deadLetter()
	if m == nil {
		return nil
	}
	answer, err := change(s, api.RedriveDeadLetters,
		&pb.RedriveDeadLettersRequest{Queue: s.queue, Group: g.name, Addresses: []uint64{m.address}})
	s.note("%q redrive %v: {%v}", g.name, m, answer)
	if err != nil {
		return err
	}
	if answer.Redriven != 1 {
		return s.unlessGone(m, fmt.Errorf("%v is a dead letter of %q and is not redriven", m, g.name))
	}
	g.debts[m] = &debt{redriven: new(s.during)}
	m.seen()
	return nil
}

func (s *story) purgeDead() error {
	g, m := s.deadLetter()
	if m == nil {
		return nil
	}
	s.note("%q dead purge %v", g.name, m)
	answer, err := change(s, api.PurgeDeadLetters,
		&pb.PurgeDeadLettersRequest{Queue: s.queue, Group: g.name, Addresses: []uint64{m.address}})
	if err != nil {
		return err
	}
	if answer.Purged != 1 {
		return s.unlessGone(m, fmt.Errorf("%v is a dead letter of %q and is not purged", m, g.name))
	}
	g.end(m, asRemoved)
	return nil
}
