package partition

import (
	"fmt"
	"time"

	"github.com/tierq/tierq/node/api"
	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/home"
)

// limited explains what a limit or a hold keeps back; false if nothing does.
func (x *explainer) limited(t home.Throttle, key []byte) bool {
	if t.Limit == home.LimitNone || t.Limit == home.LimitRate {
		switch shared, err := x.p.sharedLimit(&x.group); {
		case err != nil:
			x.say("rate-limit", "partition 0 counts the group's rate, and does not answer: deliveries wait for it")
			return true
		case shared.Paced && shared.Tokens == 0:
			t.Limit, t.For = home.LimitRate, shared.NextIn
		case shared.Paced && x.account.Throttled == 0:
			return false
		}
	}
	if t.For > 0 {
		x.out.NotBefore = x.now + queue.Stamp((t.For + time.Millisecond - 1).Milliseconds())
	}
	limits, until := api.ProtoLimits(x.group.Config.Limits), at(x.out.NotBefore)
	switch t.Limit {
	case home.LimitGroupHold:
		x.say("held", "a release has put the group on hold until %s: %s lifts the hold", until,
			x.p.liftAdvice(x.group.Name, nil))
	case home.LimitKeyHold:
		x.say("held", "the key is on hold until %s, because of a release, or because one of its messages is being "+
			"removed or dead-lettered: %s lifts the hold of a release", until, x.p.liftAdvice(x.group.Name, key))
	case home.LimitKeyLeases:
		x.say("key-limit", "the key has %d messages in flight, which is its limit: the next is delivered when a "+
			"lease ends",
			limits.GetMaxInFlightPerKey())
	case home.LimitKeyRate:
		x.say("key-limit", "the key has used up its rate of %s: its next message may be delivered at %s",
			limits.GetRatePerKey().Text(), until)
	case home.LimitRate:
		x.say("rate-limit", "the group has used up its rate of %s%s: the next message may be delivered at %s",
			limits.GetRate().Text(), x.share(), until)
	default:
		return false
	}
	return true
}

func (x *explainer) share() string {
	if n := x.meta.Options.Partitions; n > 1 && !home.SharesRates(&x.meta) {
		return fmt.Sprintf(", of which each of the %d partitions gets an equal share", n)
	}
	return ""
}

// alsoHeld completes the explanation of a retrying message that a retry alone would not deliver.
func (x *explainer) alsoHeld(key []byte) {
	switch h := x.p.holdOn(x.group.Name, key); {
	case h == nil:
	case len(h.Key) == 0:
		x.out.Text += fmt.Sprintf("; the group is also on hold until %s: %s lifts the hold",
			at(queue.Stamp(h.UntilUnixMs)), x.p.liftAdvice(x.group.Name, nil))
	default:
		x.out.Text += fmt.Sprintf("; its key is also on hold until %s: %s ends both waits",
			at(queue.Stamp(h.UntilUnixMs)), x.p.liftAdvice(x.group.Name, key, "--retry"))
	}
}

// andHolds completes the explanation of a whole group that has holds.
func (x *explainer) andHolds() string {
	const page = 100 // Holds that have just ended take room in a page.
	if holds, _, _ := x.p.keeper.Holds(x.group.Name, 0, page); len(holds) == 0 {
		return ""
	}
	return "; " + x.p.holdsAdvice(x.group.Name) + " lists the holds"
}

// outranked explains a message that waits for a higher priority; false if it does not. A home that nobody has asked yet
// knows only that such messages are unfinished.
func (x *explainer) outranked(m *queue.StoredMessage, seen home.Seen, t home.Throttle) bool {
	next := t.Next
	for priority, n := range x.account.ByPriority {
		if !seen.Serving && n > x.account.Delayed+x.account.Retrying+x.account.InFlight {
			next = uint8(priority)
		}
	}
	if next <= m.Priority {
		return false
	}
	x.idle("outranked", fmt.Sprintf("it has priority %d, and messages of priority %d go first", m.Priority, next))
	return true
}

// keyLimits explains a key in a queue without key order, where only its limits hold a key up.
func (x *explainer) keyLimits(key []byte) error {
	t, err := x.p.keeper.Throttle(x.group.Name, key)
	if x.out.Key = key; err == nil && !x.obstacle() && !x.limited(t, key) {
		x.idle("ready", "no limit or hold keeps the key's next message back")
	}
	return err
}

// allThrottled explains a group all of whose ready messages wait for a limit or a hold.
func (x *explainer) allThrottled() error {
	t, err := x.p.keeper.Throttle(x.group.Name, nil)
	if err == nil && !x.limited(t, nil) {
		x.say("key-limit", "%d messages wait for the limits or holds of their keys: explain one of these keys%s",
			x.account.Throttled, x.andHolds())
	}
	return err
}
