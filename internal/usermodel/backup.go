package usermodel

import (
	"fmt"
	"maps"

	pb "github.com/tierq/tierq/queue/api/tierq/v1"
)

// claim is a message that a group has not finished, or without a group one that the queue keeps. The body names the
// message, because a dead-letter queue and a recovery give it other addresses.
type claim struct{ group, body string }

// backup is a save that runs beside the story's steps.
type backup struct {
	done chan struct{}
	dir  string
	err  error
	// claims have held at every step since the save began, each until the time at which a rule may end it.
	claims map[claim]span
}

func (s *story) queues() []string {
	if s.letterQueue == "" {
		return []string{s.queue}
	}
	return []string{s.queue, s.letterQueue}
}

// claims returns what the queue and its dead-letter queue certainly hold. A restore ends leases, so they keep nothing.
func (s *story) claims() map[claim]span {
	s.noteEnds(s.now())
	all := map[claim]span{}
	for _, m := range s.stored() {
		end := never
		if s.options.RetainMs > 0 {
			end = m.due.add(duration(s.options.RetainMs))
		}
		if m.endedBy == "" && (m.unmatched != nil || !s.reclaims()) {
			all[claim{body: m.body}] = end.orEarlier(m.lifeEnd(nil))
		}
		for _, g := range s.groups {
			switch d := g.debts[m]; {
			case d != nil && d.dead && (m.endedBy == "" || s.unsent(m)):
				all[claim{g.adminName(), m.body}] = end
			case d != nil && m.endedBy == "":
				all[claim{g.adminName(), m.body}] = end.orEarlier(m.lifeEnd(d))
			}
		}
	}
	for l := range s.letters {
		all[claim{l.group, l.body}] = never
	}
	return all
}

// beginBackup starts a save, and often a redrive beside it.
func (s *story) beginBackup() error {
	claims := s.claims()
	if s.backup != nil || len(claims) == 0 {
		return nil
	}
	s.note("save")
	b, client, queues := &backup{done: make(chan struct{}), claims: claims}, s.client, s.queues()
	go func() {
		defer close(b.done)
		b.dir, b.err = s.fleet.Save(client, queues)
	}()
	if s.backup = b; s.oneIn(2) {
		return s.redriveAll()
	}
	return nil
}

// followBackup comes after each step. It restores and counts a backup that has ended, or with wait any backup.
func (s *story) followBackup(wait bool) error {
	b := s.backup
	if b == nil {
		return nil
	}
	if wait {
		<-b.done
	}
	now := s.claims()
	for c, end := range b.claims {
		b.claims[c] = end.orEarlier(now[c]) // A claim that has ended gets the zero span.
	}
	select {
	case <-b.done:
	default:
		return nil
	}
	if s.backup = nil; b.err != nil {
		return fmt.Errorf("save: %w", b.err)
	}
	s.note("restore")
	if err := s.fleet.Restore(s.restores.client, b.dir); err != nil {
		return fmt.Errorf("restore: %w", err)
	}
	if err := s.countRestored(b.claims); err != nil {
		return err
	}
	s.use(backups)
	for _, name := range s.queues() {
		if err := s.fleet.Delete(s.restores.client, name); err != nil {
			return err
		}
	}
	return nil
}

// countRestored reads the dead-letter queue last, because the restored queue goes on sending its letters there.
func (s *story) countRestored(claims map[claim]span) error {
	list, err := repeatable(&s.restores, api.ListGroups, &pb.ListGroupsRequest{Queue: s.queue})
	if err != nil {
		return err
	}
	missing := maps.Clone(claims)
	for _, g := range append(list.Groups, &pb.Group{}) {
		request := &pb.FindMessagesRequest{Queue: s.queue, Group: g.Name, FromAddress: 1}
		for request.FromAddress != 0 {
			found, err := repeatable(&s.restores, api.FindMessages, request)
			if err != nil {
				return err
			}
			for _, m := range found.Messages {
				if m.State != pb.MessageState_MESSAGE_STATE_FINISHED {
					delete(missing, claim{g.Name, string(m.Message.Body)})
				}
			}
			request.FromAddress = found.NextAddress
		}
	}
	letters, err := s.browseLetters(&s.restores)
	if err != nil {
		return err
	}
	for l := range letters {
		delete(missing, claim{l.group, l.body})
	}
	for c, end := range missing {
		if s.now().before(end) {
			s.unsaved++
			return fmt.Errorf("lost: the backup lacks %.20q of group %q", c.body, c.group)
		}
	}
	s.restored += len(claims) - len(missing)
	return nil
}
