package movetask

import (
	"cmp"
	"context"
	"slices"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/node/api"
	"github.com/tierq/tierq/node/internal/route"
	"github.com/tierq/tierq/queue"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/code"
)

// maxOlderMs is ten years.
const maxOlderMs = 10 * 365 * queue.Day

// selection is the checked choice of letters of one call.
type selection struct {
	movedLetters
	queue, dead catalog.Queue    // dead has no id if there is no dead-letter queue
	group       []*tierqv1.Group // in each partition that has it
}

func checkSelection(m *tierqv1.LetterSelection, q catalog.Queue) error {
	named, n := m.GetAddresses(), len(q.Shards)
	ofOtherQueue := cmp.Or(m.GetFormerQueue(), q.Name) != q.Name
	switch group := m.GetFormerGroup(); {
	case ofOtherQueue && !queue.ValidName(m.GetFormerQueue()):
		return code.New(code.InvalidName, "letters.former_queue: %s", code.InvalidName.Info().Text)
	case group != "" && group != api.DefaultGroup && !queue.ValidName(group):
		return code.New(code.InvalidName, "letters.former_group: %s", code.InvalidName.Info().Text)
	case ofOtherQueue && (len(named) > 0 && m.Partition == nil || m.GetPartition() >= catalog.MaxPartitions):
		return code.New(code.InvalidArgument, "partition: addresses belong to one partition of the former queue: name "+
			"it, from 0 to %d", catalog.MaxPartitions-1)
	case len(named) > catalog.MaxRedriveAddresses:
		return code.New(code.BatchTooLarge, "letters.addresses: %d in one call, at most %d are allowed: split it",
			len(named), catalog.MaxRedriveAddresses)
	case slices.ContainsFunc(named, func(a uint64) bool { return a == 0 || a > uint64(queue.MaxAddress) }):
		return code.New(code.InvalidArgument, "letters.addresses: use 1 to %d", uint64(queue.MaxAddress))
	case len(named) > 0 && (m.GetReasonPrefix() != "" || m.GetOlderThanMs() != 0):
		return code.New(code.InvalidArgument, "letters.addresses: they exclude reason_prefix and older_than_ms")
	case len(named) > 0 && m.Partition == nil && n > 1:
		return code.New(code.InvalidArgument, "partition: addresses belong to one partition, and the queue has %d: "+
			"name it", n)
	case int(m.GetPartition()) >= n && !ofOtherQueue:
		return code.New(code.UnknownPartition, "partition: %d, the queue has %d, numbered from 0", m.GetPartition(), n)
	case m.GetOlderThanMs() > maxOlderMs:
		return code.New(code.InvalidArgument, "letters.older_than_ms: %d is more than ten years", m.GetOlderThanMs())
	case m.GetDeadLetterQueue() == q.Name:
		return code.New(code.InvalidArgument, "letters.dead_letter_queue: name another queue than %s itself", q.Name)
	}
	return nil
}

// selectLetters looks up what a call names. A dead-letter queue that the group names and that does not exist has no
// letters. The caller needs the role on a former queue as on the request's own.
func (s service) selectLetters(ctx context.Context, name, group string, role api.Role,
	m *tierqv1.LetterSelection) (sel selection, err error) {
	if m == nil {
		m = &tierqv1.LetterSelection{}
	}
	if sel.queue, err = s.Member.Queue(ctx, name); err != nil {
		return sel, err
	}
	now, err := s.Now()
	if err = cmp.Or(checkSelection(m, sel.queue), err); err != nil {
		return sel, err
	}
	sel.Services, sel.source, sel.QueueID, sel.StartedMs = s.Services, name, sel.queue.ID, uint64(now)
	sel.Group, sel.ReasonPrefix, sel.OlderMs = cmp.Or(group, api.DefaultGroup), m.GetReasonPrefix(), m.GetOlderThanMs()
	if sel.Addresses = slices.Compact(slices.Sorted(slices.Values(m.GetAddresses()))); m.Partition != nil {
		sel.OnePartition = m.GetPartition() + 1
	}
	own := catalog.FormerOwner{Queue: name, Group: sel.Group}
	former := catalog.FormerOwner{Queue: cmp.Or(m.GetFormerQueue(), name), Group: cmp.Or(m.GetFormerGroup(), sel.Group)}
	if former != own {
		sel.Former = former
	}
	if err := api.Permit(ctx, "letters.former_queue", role, former.Queue); err != nil {
		return sel, err
	}
	if sel.group, err = s.findGroup(ctx, sel.queue, sel.Group); err != nil {
		return sel, err
	}
	dead := m.GetDeadLetterQueue()
	if m.DeadLetterQueue == nil {
		dead = sel.group[0].GetConfig().GetDeadLetterQueue()
	}
	if dead == "" && sel.ofFormer() {
		return sel, code.New(code.InvalidArgument, "letters.dead_letter_queue: name the queue that has the dead "+
			"letters of the former group")
	}
	if dead == "" {
		return sel, nil
	}
	if err := api.Permit(ctx, "letters.dead_letter_queue", api.RoleConsume, dead); err != nil {
		return sel, err
	}
	if sel.dead, err = s.Member.Queue(ctx, dead); m.DeadLetterQueue == nil && code.Is(err, code.UnknownQueue) {
		return sel, nil
	}
	sel.DeadLetterQueue, sel.DeadLetterQueueID = dead, sel.dead.ID
	return sel, err
}

// findGroup returns a group in each partition that has it, after all changes so far.
func (s service) findGroup(ctx context.Context, q catalog.Queue, name string) ([]*tierqv1.Group, error) {
	parts, err := sourceQueue{s.Services, q}.group(ctx, name)
	if err != nil || len(parts) > 0 {
		return parts, err
	}
	// The partition words the refusal, with the groups that there are.
	_, err = route.Call(ctx, s.Services.Groups.ListDeadLetters,
		&tierqv1.ListDeadLettersRequest{Queue: q.Name, Group: name, Partition: new(uint32), Limit: 1})
	return nil, cmp.Or[error](err, code.New(code.Unavailable, "group %s is just being created: repeat the call", name))
}
