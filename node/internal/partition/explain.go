package partition

import (
	"context"
	"fmt"
	"time"

	"github.com/tierq/tierq/node/api"
	"github.com/tierq/tierq/node/internal/route"
	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
	"github.com/tierq/tierq/queue/home"
)

// Explain answers at the group's home: first what the state says about the message, then what the home knows, then
// what holds up the whole group.
func (g Group) Explain(ctx context.Context, r api.Explain) (_ api.Explanation, err error) {
	p := g.p
	at, _ := p.fleet.View().HostOf(p.shard, g.info.Home)
	x := &explainer{p: p, meta: p.reader.Meta(), group: g.info, stats: p.HomeStats()[g.info.ID], now: p.raft.Stamp()}
	x.grants = api.ReaderOf(ctx)
	if x.account, err = p.Account(&g.info, Exact); err != nil {
		return api.Explanation{}, err
	}
	a := &x.account
	x.out = api.Explanation{
		Group: g.info, HomeHost: at.ID, HomeState: x.stats.State.String(), Account: a,
		Ready: int(a.Ready), InFlight: int(a.InFlight), Retrying: int(a.Retrying), Blocked: int(a.Blocked),
		BlockedKeys: x.stats.BlockedKeys, Unresolved: x.stats.Unresolved, Waiting: x.stats.Waiters,
	}
	if x.stats.Group == 0 {
		x.out.HomeState = "unused" // nobody has asked this home for the group since it started
	}
	switch {
	case r.Address != 0:
		err = x.message(r.Address)
	case len(r.Key) > 0:
		err = x.key(ctx, r.Key)
	default:
		err = x.whole()
	}
	return x.out, p.fence.or(err)
}

// explainer finds what holds up one message, key, or group.
type explainer struct {
	p     *Partition
	meta  queue.Meta
	group queue.GroupInfo
	stats home.GroupStats
	now   queue.Stamp
	out   api.Explanation

	account queue.Account
	grants  api.Grants // of the caller
}

func (x *explainer) say(verdict, format string, args ...any) {
	x.out.Verdict, x.out.Text = verdict, fmt.Sprintf(format, args...)
}

// at writes a stamp for people.
func at(s queue.Stamp) string {
	return time.UnixMilli(int64(s)).UTC().Format("2006-01-02T15:04:05.000Z")
}

// message explains one message.
func (x *explainer) message(a queue.Address) error {
	x.out.Address = a
	switch {
	case a > x.meta.Last:
		x.say("unknown", "no message has this address yet: the last one is %d", uint64(x.meta.Last))
		return nil
	case a <= x.group.Start:
		x.say("not-owned", "the group starts after address %d: reset the group to an earlier start to get "+
			"it", uint64(x.group.Start))
		return nil
	}
	if filtered, err := x.filtered(a); filtered || err != nil {
		return err
	}
	finished, err := x.p.reader.Finished(x.group.ID, a)
	if err != nil {
		return x.p.readFault(err)
	}
	if finished && x.group.Counters.Skipped > 0 {
		x.say("finished", "the group has finished it: it was filtered, acked, purged, cancelled, or expired%s",
			x.orMoved())
		return nil
	}
	if finished {
		x.say("finished", "the group has finished it: it was acked, purged, cancelled, or expired%s", x.orMoved())
		return nil
	}
	m, ok, err := x.p.reader.Message(a)
	if err != nil {
		return x.p.readFault(err)
	}
	if !ok {
		x.say("finished", "it is not stored any more")
		return nil
	}
	x.out.Key = m.Key
	return x.stored(&m)
}

// stored explains an unfinished message by what the state and the home know of it.
func (x *explainer) stored(m *queue.StoredMessage) error {
	retry, lease, failed, err := x.p.reader.RetryOf(x.group.ID, m.Address)
	if err != nil {
		return x.p.readFault(err)
	}
	m.ExpiresAt = m.LifeEnd(retry)
	if failed {
		x.out.Attempts, x.out.Reason = retry.Attempts, retry.Reason
	}
	dead, _, err := x.p.reader.DeadLetters(x.group.ID, m.Address, 1, false)
	if err != nil {
		return x.p.readFault(err)
	}
	seen, err := x.p.keeper.Look(x.group.Name, m.Address)
	if err != nil {
		return err
	}
	switch {
	case len(dead) == 1 && dead[0].Address == m.Address:
		x.dead(&dead[0])
	case seen.Leased:
		x.out.Consumer, x.out.Deadline = seen.Held.Consumer, x.now+queue.Stamp(seen.Held.Left.Milliseconds())
		x.say("leased", "%s has had it for %s, and the lease lasts until %s: it is waiting for the ack",
			consumerName(seen.Held.Consumer), seen.Held.HeldFor.Round(time.Millisecond), at(x.out.Deadline))
	case !seen.Serving && lease.Deadline != 0:
		x.out.Consumer, x.out.Deadline = lease.Consumer, lease.Deadline
		x.say("leased", "%s has leased it until %s", consumerName(lease.Consumer), at(lease.Deadline))
	case m.ExpiresAt != 0 && m.ExpiresAt <= x.now:
		x.say("expired", "its time to live (TTL) ended at %s: it is not delivered any more", at(m.ExpiresAt))
	case m.VisibleAt > x.now:
		x.out.NotBefore = m.VisibleAt
		x.say("delayed", "it becomes due at %s: %s", at(m.VisibleAt), x.p.delayedAdvice(m.Address))
	case max(retry.NotBefore, seen.NotBefore) > x.now:
		x.out.NotBefore = max(retry.NotBefore, seen.NotBefore)
		if retry.Attempts == 0 {
			x.say("retrying", "it was released with a delay, and is due at %s: %s ends the delay",
				at(x.out.NotBefore), x.p.retryAdvice(x.group.Name, m.Address))
		} else {
			x.say("retrying", "attempt %d failed, and the next one is due at %s: %s ends the wait", retry.Attempts,
				at(x.out.NotBefore), x.p.retryAdvice(x.group.Name, m.Address))
		}
		x.alsoHeld(m.Key)
	default:
		return x.ready(m, seen, retry.Losses)
	}
	return nil
}

// dead explains a dead letter.
func (x *explainer) dead(d *queue.DeadLetter) {
	since := fmt.Sprintf("it has been a dead letter since %s after %d attempts: ", at(d.DeadAt), d.Attempts)
	parked, redrive := x.grants.Parked(x.p.ParkedExport(x.group.ID)), x.p.redriveAdvice(x.group.Name, d.Address)
	switch to := x.grants.Name(x.group.Config.DeadLetterQueue); {
	case d.ExportState == queue.ExportExporting && parked != nil:
		x.say("dead", "%sit is being published to dead-letter queue %s, which does not accept it (%s): it is tried "+
			"again", since, parked.Queue, parked.Text)
	case d.ExportState == queue.ExportExporting:
		x.say("dead", "%sit is being published to the dead-letter queue: redrive it from there", since)
	case d.ExportState == queue.ExportPending && parked != nil:
		x.say("dead", "%sit waits for dead-letter queue %s behind dead letter %d (%s): a purge and %s still work",
			since, parked.Queue, uint64(parked.Address), parked.Text, redrive)
	case d.ExportState == queue.ExportPending && to != "":
		x.say("dead", "%sit moves to dead-letter queue %s next", since, to)
	case to != "":
		x.say("dead", "%sit stays here, because the group had no dead-letter queue at that time, or no queue can "+
			"accept it: redrive it with %s, or purge it", since, redrive)
	default:
		x.say("dead", "%sredrive it with %s, or purge it", since, redrive)
	}
}

func consumerName(name string) string {
	if name == "" {
		return "a consumer without a name"
	}
	return fmt.Sprintf("consumer %q", name)
}

// ready explains a message that could be delivered by itself. losses counts its lost leases.
func (x *explainer) ready(m *queue.StoredMessage, seen home.Seen, losses uint8) error {
	head, err := x.headOf(m, seen)
	if err != nil {
		return err
	}
	throttle, err := x.p.keeper.Throttle(x.group.Name, m.Key)
	if err != nil {
		return err
	}
	switch c := &x.group.Config; {
	case head != 0 && c.KeyBatches:
		x.out.BlockedBy = head
		x.say("blocked",
			"message %d of the same key goes first, in the same receive or an earlier one: explain that one",
			uint64(head))
	case head != 0:
		x.out.BlockedBy = head
		x.say("blocked", "message %d of the same key must be finished first: explain that one", uint64(head))
	case x.obstacle():
	case seen.Unresolved:
		x.say("unresolved", "the outcome of its last delivery is being recorded: it continues when a quorum has "+
			"answered")
	case x.limited(throttle, m.Key), x.outranked(m, seen, throttle):
	case c.DeadAtReceive && !c.UnlimitedAttempts && x.out.Attempts >= c.MaxAttempts:
		x.idle("ready", "its last attempt has failed, so it becomes a dead letter when a receive reaches it")
	case losses >= queue.SuspectLosses:
		x.say("ready", "it is suspected of crashing its workers, because %d of its leases have run out: it is "+
			"delivered apart from other suspects, and may wait up to 15 minutes for the crashes to stop: %s ends that",
			losses, x.p.retryAdvice(x.group.Name, m.Address))
	case seen.Noisy:
		x.idle("ready", "its key is noisy, so messages of quiet keys go first")
	default:
		x.idle("ready", "it is next in line, or behind other ready messages")
	}
	return nil
}

// headOf finds the message of the same key that goes first; 0: none.
func (x *explainer) headOf(m *queue.StoredMessage, seen home.Seen) (queue.Address, error) {
	if seen.Head != 0 || len(m.Key) == 0 || x.meta.Options.Ordering != queue.OrderKey || seen.Tracked {
		return seen.Head, nil
	}
	list, _, err := x.p.reader.OfKey(x.group.ID, m.Key, 0, 1)
	if err != nil || len(list) == 0 || list[0].Address == m.Address {
		return 0, x.p.readFault(err)
	}
	return list[0].Address, nil
}

// obstacle looks for what holds up the whole group; false when nothing does.
func (x *explainer) obstacle() bool {
	s := &x.stats
	switch {
	case x.meta.Options.Paused:
		x.say("paused-queue", "the queue is paused: %s ends it", x.p.resumeQueueAdvice())
	case x.group.Config.Paused:
		x.say("paused-group", "the group is paused: %s ends it", x.p.resumeGroupAdvice(x.group.Name))
	case s.Waiters > 0 && s.State != home.GateOpen && (s.Ready > 0 || s.State != home.GateLease): // with nothing to hand out no lease is taken
		x.say("no-home-lease", "the home may not deliver now (%s): it needs a quorum of the shard, and a new home "+
			"waits for the old one's lease", s.State)
	case s.Leased >= int(x.group.Config.MaxInFlight) && s.Leased > 0:
		x.say("in-flight-limit", "%d messages are in flight, which is the group's limit: ack some, or raise it with %s",
			s.Leased, x.p.inFlightAdvice(x.group.Name, s.Leased))
	default:
		return false
	}
	return true
}

// idle is the verdict on what could be handed out at once.
func (x *explainer) idle(verdict, text string) {
	if x.stats.Waiters == 0 {
		text += ": no consumer asks for messages now"
	}
	x.say(verdict, "%s", text)
}

// key explains the first unfinished message of a key.
func (x *explainer) key(ctx context.Context, key []byte) error {
	if x.meta.Options.Ordering != queue.OrderKey {
		if x.group.Config.ByKey() {
			return x.keyLimits(key)
		}
		return code.New(code.InvalidArgument, "key: the queue has no key order, so no message waits for another: explain an address")
	}
	var found []queue.Deliverable
	from := queue.Address(0)
	for pages := 0; pages < maxKeyPages && ctx.Err() == nil; pages++ {
		list, next, err := x.p.reader.OfKey(x.group.ID, key, from, maxBehind+1-len(found))
		if err != nil {
			return x.p.readFault(err)
		}
		if found = append(found, list...); next == 0 || len(found) > maxBehind {
			break
		}
		from = next
	}
	x.out.Key = key
	if len(found) == 0 {
		x.say("finished", "the group has no unfinished message of this key among the messages that were searched")
		return nil
	}
	x.out.Behind = len(found) - 1
	return x.message(found[0].Address)
}

// maxBehind bounds how many messages behind a key's head are counted, maxKeyPages the reads for it.
const (
	maxBehind   = 1000
	maxKeyPages = 64
)

// whole explains a group.
func (x *explainer) whole() error {
	c, s, a := &x.group.Counters, &x.stats, &x.account
	if x.obstacle() {
		return nil
	}
	switch parked := x.grants.Parked(x.p.ParkedExport(x.group.ID)); {
	case c.Unfinished == 0 && parked != nil:
		x.say("dead-letters-parked", "nothing is left but %d dead letters, which dead-letter queue %s does "+
			"not accept: %s", x.group.Exports, parked.Queue, parked.Text)
	case c.Unfinished == 0:
		x.say("idle", "%s", route.IdleText(route.ProtoEnds(c)))
	case a.Ready > 0 && a.Throttled == a.Ready:
		return x.allThrottled()
	case a.Ready > 0 && s.NoisyKeys > 0:
		x.idle("ready", fmt.Sprintf("messages are ready, and quiet keys go before %d noisy ones", s.NoisyKeys))
	case a.Ready > 0:
		x.idle("ready", "messages are ready for delivery")
	case a.InFlight > 0:
		x.say("leased", "%d messages are with consumers, and none is ready", a.InFlight)
	case a.Retrying > 0:
		x.say("retrying", "%d messages wait for their next attempt, and none is ready%s", a.Retrying, x.andHolds())
	case a.Delayed > 0:
		x.say("delayed", "%d messages wait for the end of their delay, and none is ready", a.Delayed)
	default:
		x.say("blocked", "%d messages wait for earlier ones, and none is ready", a.Blocked)
	}
	return nil
}
