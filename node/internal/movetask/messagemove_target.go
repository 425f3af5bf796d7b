package movetask

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"sync"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/node/internal/apierror"
	"github.com/tierq/tierq/queue"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/code"
)

// parallelCopies bounds the partitions of a target that get their part of a batch at once.
const parallelCopies = 32

// moveTarget stores copies of a move's messages.
type moveTarget struct {
	Options
	move  catalog.MessageMove
	queue catalog.Queue
	from  string // the name of the source
}

// savedSuffix ends the name of the temporary queue through which a restore adds to a live queue.
var savedSuffix = regexp.MustCompile(`-saved-[0-9a-f]{8}$`)

// firstName is the name under which consumers have known the source. A restored message must keep its idempotency key,
// because a handler may have run it after the backup.
func (t moveTarget) firstName() string {
	if suffix := savedSuffix.FindString(t.from); suffix != "" {
		if name := t.queue.Name; t.from == name[:min(len(name), queue.MaxNameBytes-len(suffix))]+suffix {
			return name
		}
	}
	return t.from
}

func fitsInto(q catalog.Queue, m found) bool {
	return m.GetBodyBytes() <= uint64(q.Options.MaxBodyBytes) && m.size() <= q.Options.MaxBytes
}

// copyOf makes the message for a publish with Whole. An unfinished message keeps the time at which it expires. A dead
// letter keeps the length of its life, which begins again as after a redrive.
//
// The dedup id names the move. A later move of the same message, such as after a reset of the group, thus stores it
// again.
func (t moveTarget) copyOf(f found, now queue.Stamp) queue.Message {
	m := messageOf(f)
	from := t.firstName()
	bringPast(&m, from, f.BrowsedMessage)
	if rest, ok := strings.CutPrefix(m.Origin, t.from+"/"); ok {
		m.Origin = from + "/" + rest
	}
	m.VisibleAt, m.ExpiresAt = queue.Stamp(f.GetVisibleUnixMs()), queue.EndlessLife
	if f.isDead() {
		now = queue.Stamp(f.GetPublishedUnixMs())
	}
	if begin, end := max(now, m.VisibleAt), queue.Stamp(f.GetExpiresUnixMs()); end != 0 {
		m.ExpiresAt = max(end, begin+1) - begin
	}
	m.DedupID = fmt.Appendf(nil, "\x00message/%d/%d/%d/%d/%d",
		t.move.QueueID, t.move.ID, t.move.StartedMs, f.GetPartition(), f.GetAddress())
	return m
}

// share is the part of a batch for one partition of the target. Its publish is atomic, so no message passes an earlier
// one of its key.
type share struct {
	originals []found
	copies    []queue.Message
	moves     []queue.Move // where the originals have gone
	// After an error the share may be stored, unless it is absent.
	err    error
	absent bool
}

// copied is the outcome of the publishes of a batch.
type copied struct {
	stored []uint64 // addresses in the source, ascending
	moves  []queue.Move
	absent int   // the messages that the target certainly lacks
	unsure bool  // the target may have some of the other messages
	err    error // why not all are stored
}

// store copies messages into the first partitions of the target. repeat says that an earlier try may have stored them.
func (t moveTarget) store(ctx context.Context, messages []found, partitions uint32, repeat bool) (out copied) {
	now, err := t.Now()
	if err != nil {
		return copied{unsure: true, err: err}
	}
	spread := t.queue
	spread.Shards = spread.Shards[:partitions]
	shares := map[uint32]*share{}
	for _, f := range messages {
		m := t.copyOf(f, now)
		p := partitionOfMoved(&m, spread)
		s := cmp.Or(shares[p], &share{})
		s.originals, s.copies, shares[p] = append(s.originals, f), append(s.copies, m), s
	}
	ctx, cancel := context.WithTimeout(ctx, 2*stepTimeout)
	defer cancel()
	var publishes sync.WaitGroup
	slots := make(chan struct{}, parallelCopies)
	for p, s := range shares {
		slots <- struct{}{}
		publishes.Go(func() {
			defer func() { <-slots }()
			s.absent, s.err = t.storeShare(ctx, p, s, repeat)
		})
	}
	publishes.Wait()
	for _, p := range slices.Sorted(maps.Keys(shares)) {
		switch s := shares[p]; {
		case s.err == nil:
			out.stored, out.moves = append(out.stored, addressesOf(s.originals)...), append(out.moves, s.moves...)
		case s.absent:
			out.absent, out.err = out.absent+len(s.originals), cmp.Or(out.err, s.err)
		default:
			out.unsure, out.err = true, s.err
		}
	}
	slices.Sort(out.stored)
	return out
}

// storeShare publishes one share, and turns the copies of dead letters into dead letters if the move asks for that.
func (t moveTarget) storeShare(ctx context.Context, partition uint32, s *share, repeat bool) (absent bool, _ error) {
	in := groupPart{t.Services, t.queue.Name, t.move.ToGroup, partition, t.move.ID}
	buries := t.move.KeepDead && slices.ContainsFunc(s.originals, found.isDead)
	if buries { // No consumer may get a copy before it is dead.
		if _, _, err := in.suspend(ctx, suspension, noMessage); err != nil {
			return !repeat, err
		}
	}
	p := queue.Publish{Only: t.move.ToGroup, Whole: true, Atomic: true, Messages: s.copies}
	res, err := t.Carry(ctx, t.queue.Shards[partition], &queue.Enqueue{Stamp: 1, Publishes: []queue.Publish{p}})
	switch {
	case err != nil:
		absent = !repeat && apierror.Of(err).Effect == code.EffectNone
	case res.Publishes[0].Code != code.OK:
		// Apply takes the repeat of a stored publish even if the queue is full, so this refusal is also about the past.
		absent, err = true, t.refusal(partition, res.Publishes[0].Code)
	case buries:
		err = bury(ctx, in, s.originals, res.Publishes[0].Messages)
	}
	for i := 0; err == nil && i < len(s.originals); i++ {
		to := queue.JobID(t.queue.Name, partition, res.Publishes[0].Messages[i].Address)
		from := queue.Address(s.originals[i].GetAddress())
		s.moves = append(s.moves, queue.Move{Address: from, Group: t.move.Group, To: to})
	}
	if buries && (err == nil || absent) {
		in.resume(ctx)
	}
	return absent, err
}

func (t moveTarget) refusal(partition uint32, c code.Code) error {
	switch c {
	case code.UnknownGroup:
		return code.New(c, "partition %d of queue %s has no group %s: create the group, and move again",
			partition, t.queue.Name, t.move.ToGroup)
	case code.QueueFull:
		return code.New(c, "partition %d of queue %s is full or nearly so, and a move drops nothing: consume from it, "+
			"or raise its limits", partition, t.queue.Name)
	}
	return &code.Error{Code: c, Effect: code.EffectNone}
}

// bury makes dead letters of the copies whose originals are dead. The copies die in their order, because a dead-letter
// queue gets them in that order.
func bury(ctx context.Context, in groupPart, originals []found, copies []queue.MessageResult) error {
	var calls []*tierqv1.ActOnMessagesRequest
	for i, f := range originals {
		if !f.isDead() {
			continue
		}
		if len(calls) == 0 || calls[len(calls)-1].Reason != f.reason {
			calls = append(calls, &tierqv1.ActOnMessagesRequest{
				Act: tierqv1.Act_ACT_BURY, Reason: f.reason, TakeHeld: true,
			})
		}
		last := calls[len(calls)-1]
		last.Addresses = append(last.Addresses, uint64(copies[i].Address))
	}
	for _, call := range calls {
		if _, err := in.act(ctx, call); err != nil {
			return err
		}
	}
	return nil
}
