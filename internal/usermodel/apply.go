package usermodel

import (
	"cmp"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/tierq/tierq/internal/waitlock"
	pb "github.com/tierq/tierq/queue/api/tierq/v1"
)

// afterChanges calls do after each call that changes a group, one at a time.
type afterChanges struct {
	next http.RoundTripper
	mu   waitlock.Mutex
	do   func()
}

func (a *afterChanges) RoundTrip(r *http.Request) (*http.Response, error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if strings.HasSuffix(r.URL.Path, "/ConfigureGroup") {
		defer a.do()
	}
	return a.next.RoundTrip(r)
}

// apply goes to a file in which the groups have passed their filters on, and publishes between any two of its steps.
func (s *story) apply() error {
	named := slices.DeleteFunc(slices.Clone(s.groups), func(g *group) bool { return g.name == defaultGroup })
	if !slices.ContainsFunc(named, func(g *group) bool { return g.choice.clause != named[0].choice.clause }) {
		return nil
	}
	file := fmt.Sprintf("queues:\n  - name: %s\n    groups:\n", s.queue)
	for i, g := range named {
		g.next = new(named[(i+1)%len(named)].choice)
		file += fmt.Sprintf("      - {name: %s, filter: %q}\n", g.name, strings.Fields(g.next.clause))
	}
	s.note("apply\n%s", file)
	var fault error
	between := &afterChanges{next: s.client.Transport, do: func() {
		if fault == nil {
			fault = s.publishAmidApply()
		}
	}}
	if err := s.fleet.Apply(&http.Client{Transport: between}, file); cmp.Or(fault, err) != nil {
		return cmp.Or(fault, err)
	}
	for _, g := range named {
		g.choice, g.next = *g.next, nil
	}
	s.use(applies)
	return s.audit()
}

// publishAmidApply publishes, and asks each group whose two filters disagree whether it has got the message. Both files
// have the same filters, so some group must get a message that one of them matches.
func (s *story) publishAmidApply() error {
	first := len(s.messages)
	if err := s.publishBatch(s.randomMessage(), s.randomMessage()); err != nil {
		return err
	}
	for _, m := range s.messages[first:] {
		if m.endedBy != "" || !slices.ContainsFunc(s.groups, func(g *group) bool { return g.matched[m] }) {
			continue
		}
		for _, g := range s.groups {
			if g.next == nil || g.choice.matches(m) == g.next.matches(m) {
				continue
			}
			found, err := repeatable(&s.link, api.FindMessages,
				&pb.FindMessagesRequest{Queue: s.queue, Group: g.name, FromAddress: m.address, Limit: 1})
			if err != nil {
				return err
			}
			if len(found.Messages) == 0 || found.Messages[0].State == pb.MessageState_MESSAGE_STATE_FINISHED {
				delete(g.debts, m)
				delete(g.matched, m)
			}
		}
		if !slices.ContainsFunc(s.groups, func(g *group) bool { return g.matched[m] }) {
			m.lost = true
			return fmt.Errorf("lost: both files match %v, and no group has got it", m)
		}
	}
	return nil
}
