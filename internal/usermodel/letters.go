package usermodel

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"time"

	pb "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/code"
)

// The rules of docs/reference/dead-letters.md for dead-letter queues.

// LettersSuffix ends the name of each dead-letter queue.
const LettersSuffix = "-letters"

// letter names a message that has died in a group.
type letter struct {
	group string
	*message
}

// openLetters creates the story's dead-letter queue. Its name sorts before or behind the story's queue. A small limit
// parks letters, and a group whose filter matches no letter must remove none.
func (s *story) openLetters() error {
	s.letterQueue = pick(s.random, "a-", "z-") + s.queue + LettersSuffix
	s.letterLimit = pick(s.random, 0, 0, 2)
	options := &pb.QueueOptions{MaxMessages: uint64(s.letterLimit)}
	s.note("create queue %s {%v}", s.letterQueue, options)
	_, err := repeatable(&s.link, api.CreateQueue, &pb.CreateQueueRequest{Name: s.letterQueue, Options: options})
	if err == nil && s.oneIn(2) {
		config := &pb.GroupConfig{Filter: &pb.Filter{Text: []string{"tierq-dead-reason=another"}}}
		_, err = repeatable(&s.link, api.CreateGroup,
			&pb.CreateGroupRequest{Queue: s.letterQueue, Name: "alerts", Config: config})
	}
	return err
}

// browseLetters reads the story's dead-letter queue, or a restored copy of it.
func (s *story) browseLetters(l *link) (map[letter]*pb.BrowsedMessage, error) {
	if s.letterQueue == "" {
		return nil, nil
	}
	list, err := repeatable(l, api.Browse, &pb.BrowseRequest{Queue: s.letterQueue, Limit: page})
	letters := map[letter]*pb.BrowsedMessage{}
	for _, b := range list.GetMessages() {
		address, _ := strconv.ParseUint(headerOf(b.Headers, "tierq-dead-address"), 10, 64)
		one := letter{headerOf(b.Headers, "tierq-dead-group"), s.find(address)}
		if !one.is(b) || letters[one] != nil && l == &s.link {
			return nil, fmt.Errorf("the dead-letter queue has a letter twice, or one that nobody published: %v", b)
		}
		letters[one] = b
	}
	return letters, err
}

// readLetters enters the copies that have arrived in the dead-letter queue, and misses those that have left it.
func (s *story) readLetters() error {
	letters, err := s.browseLetters(&s.link)
	if err != nil {
		return err
	}
	for l := range s.letters {
		if letters[l] == nil {
			l.lost = true
			return fmt.Errorf("lost: %v of %q has left the dead-letter queue", l.message, l.group)
		}
	}
	for l, b := range letters {
		i := slices.IndexFunc(s.groups, func(g *group) bool { return g.name == l.group })
		if !s.letters[l] && i >= 0 {
			s.note("%q has sent %v to the dead-letter queue", l.group, l.message)
			if err := s.died(s.groups[i], l.message, b.Body); err != nil {
				return err
			}
			s.groups[i].passOn(l.message)
			s.use(deadLetterQueues)
		}
		s.letters[l] = true
	}
	return nil
}

// passOn notes that a dead letter has a copy, which takes its place. The group keeps the letter until it has heard of
// the copy, and until then a purge or a limit may end the letter.
func (g *group) passOn(m *message) {
	if g.debts[m] != nil {
		g.end(m, asDead)
		g.exporting[m] = true
	}
	g.copied[m] = true
}

// noteExported fixes the end of each copied letter that the group no longer lists, so a later purge cannot count it.
func (g *group) noteExported(listed []*pb.DeadLetter) {
	for m := range g.exporting {
		if !slices.ContainsFunc(listed, func(l *pb.DeadLetter) bool { return l.Address == m.address }) {
			g.ended[m] |= m.termsOfDeletion()
			delete(g.exporting, m)
		}
	}
}

// redriveAll has the fleet redrive the known dead letters of a group, wherever they lie.
func (s *story) redriveAll() error {
	for _, i := range s.random.Perm(len(s.groups)) {
		g, bodies := s.groups[i], map[string]bool{}
		var dead []*message
		for _, m := range s.messages {
			inGroup := !m.gone && g.debts[m] != nil && g.debts[m].dead
			if (inGroup || s.letters[letter{g.name, m}]) && !bodies[m.body] { // A body must name one letter.
				dead, bodies[m.body] = append(dead, m), true
			}
		}
		if len(dead) == 0 {
			continue
		}
		began := s.clock()
		ended, err := s.runRedrive(g, dead)
		if s.note("%q redrives %v: {%v}", g.name, dead, ended); err != nil {
			return err
		}
		return s.redriven(g, dead, ended, between(began, s.clock()))
	}
	return nil
}

// runRedrive waits for the end of a redrive, and cancels one that waits for room.
func (s *story) runRedrive(g *group, dead []*message) (*pb.Redrive, error) {
	request := &pb.StartRedriveRequest{
		Queue: s.queue, Group: g.name, Letters: &pb.LetterSelection{}, OperationId: 1 + s.random.Uint64N(1<<50)}
	for _, m := range dead {
		request.Letters.Addresses = append(request.Letters.Addresses, m.address)
	}
	_, err := repeatable(&s.link, api.StartRedrive, request)
	for began := s.clock(); err == nil; time.Sleep(pollEvery) {
		var list *pb.ListRedrivesResponse
		list, err = repeatable(&s.link, api.ListRedrives,
			&pb.ListRedrivesRequest{Queue: s.queue, Id: request.OperationId})
		if err != nil {
			break
		}
		switch r := list.Redrives[0]; {
		case r.State == pb.RedriveState_REDRIVE_STATE_COMPLETED, r.State == pb.RedriveState_REDRIVE_STATE_CANCELLED:
			return r, nil
		case r.State == pb.RedriveState_REDRIVE_STATE_FAILED, s.clock().Sub(began) > patience:
			return r, fmt.Errorf("a redrive does not get through: {%v}", r)
		case code.Code(r.Problem.GetCode()) == code.QueueFull && s.options.MaxMessages > 0,
			r.Problem != nil && s.isFullOfOthers(g, dead):
			_, err = repeatable(&s.link, api.CancelRedrive, &pb.CancelRedriveRequest{Queue: s.queue, Id: r.Id})
		}
	}
	return nil, err
}

// isFullOfOthers says whether the dead-letter queue is at its limit with letters that a redrive is not for. A parked
// letter then stays dead, and the redrive must say so.
func (s *story) isFullOfOthers(g *group, dead []*message) bool {
	letters, _ := s.browseLetters(&s.link) // The next audit meets an error again.
	return s.letterLimit > 0 && len(letters) >= s.letterLimit &&
		!slices.ContainsFunc(dead, func(m *message) bool { return letters[letter{g.name, m}] != nil })
}

// redriven finds each letter after a redrive: as a new message, alive at its address, or still dead.
func (s *story) redriven(g *group, dead []*message, r *pb.Redrive, during span) error {
	s.noteEnds(during)
	inGroup, badList := repeatable(&s.link, api.ListDeadLetters,
		&pb.ListDeadLettersRequest{Queue: s.queue, Group: g.name, Limit: page})
	moved, badLetters := s.browseLetters(&s.link)
	fresh, err := repeatable(&s.link, api.Browse,
		&pb.BrowseRequest{Queue: s.queue, FromAddress: s.last + 1, Limit: page})
	if err = cmp.Or(badList, badLetters, err); err != nil {
		return err
	}
	for _, b := range fresh.Messages {
		i := slices.IndexFunc(dead, func(m *message) bool { return m.is(b) })
		if i < 0 {
			return fmt.Errorf("a redrive has changed a letter, or returned it twice: %v", b)
		}
		m := dead[i]
		passed := func(earlier *message) bool { return earlier.key == m.key && s.letters[letter{g.name, earlier}] }
		if s.options.Ordering == pb.Ordering_ORDERING_KEY && m.key != "" && slices.ContainsFunc(dead[:i], passed) {
			return fmt.Errorf("%v has returned before an earlier letter of its key", m)
		}
		s.returned(g, m, b.Address, during)
		dead = slices.Delete(dead, i, i+1)
	}
	for _, m := range dead {
		l := letter{g.name, m}
		stays := moved[l] != nil ||
			slices.ContainsFunc(inGroup.DeadLetters, func(d *pb.DeadLetter) bool { return d.Address == m.address })
		if stays && r.State == pb.RedriveState_REDRIVE_STATE_COMPLETED &&
			(r.Skipped == 0 || !s.isFullOfOthers(g, dead)) {
			return fmt.Errorf("a complete redrive has left %v behind", m)
		}
		if !stays && !s.letters[l] {
			if g.debts[m] = (&debt{redriven: &during}); m.endedBy == byFinish || m.endedBy == byLife {
				m.seen()
			}
			s.use(redrives)
		}
	}
	return s.audit()
}

// returned enters a letter that has come back as a new message for its group.
func (s *story) returned(g *group, old *message, address uint64, at span) {
	m := s.renew(old, address, at)
	s.note("%v has returned as %v", old, m)
	m.only, m.others = g, slices.Clone(s.groups)
	s.offerToOne(m)
	g.passOn(old)
	delete(s.letters, letter{g.name, old})
	s.returns++
	s.use(redrives)
}
