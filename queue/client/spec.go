package client

import (
	"cmp"
	"math"
	"time"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/code"
)

// QueueSpec is what a program needs of a queue. A field at its zero value asks for nothing: a new queue gets the
// default, and a queue that exists keeps its value. docs/reference/options-and-limits.md has defaults and bounds.
type QueueSpec struct {
	// Partitions is the least number of partitions. With KeyOrder it is the exact number, and cannot change.
	Partitions uint32
	// Replicas is 3 or 5, or 2 with Witnesses 1. EnsureQueue does not change them; ChangeLayout does.
	Replicas, Witnesses uint32
	// KeyOrder delivers one message of a key at a time, in order. It cannot change.
	KeyOrder bool
	// StrictSequence demands contiguous seqs of every producer.
	StrictSequence bool
	// StrictDurability refuses publishes unless two full replicas are in sync.
	StrictDurability bool
	// MaxBodyBytes is the size of the largest body.
	MaxBodyBytes uint32
	// MaxBytes and MaxMessages bound each partition. A full partition refuses publishes, unless DropOldest is set.
	MaxBytes, MaxMessages uint64
	DropOldest            bool
	// TTL is the time to live of a message that names none.
	TTL time.Duration
	// MaxDelay is how far ahead a message may be due.
	MaxDelay time.Duration
	// DedupWindow is how long dedup ids are remembered.
	DedupWindow time.Duration
	// Log keeps finished messages for replay, within RetainAge, RetainBytes and RetainMessages.
	Log                         bool
	RetainAge                   time.Duration
	RetainBytes, RetainMessages uint64
	// KeepUnmatched and KeepUnmatchedBytes bound the messages that no group's filter matches, in each partition.
	KeepUnmatched      time.Duration
	KeepUnmatchedBytes uint64
}

// GroupSpec is what a program needs of a consumer group. Zero values ask for nothing, as in QueueSpec.
type GroupSpec struct {
	// Lease is how long a received message stays hidden from other consumers.
	Lease time.Duration
	// MaxAttempts is the number of failures that makes a dead letter.
	MaxAttempts uint32
	// Backoff is the pause after the first failure. Each further failure multiplies the pause by BackoffFactor, up
	// to BackoffCap.
	Backoff       time.Duration
	BackoffFactor float64
	BackoffCap    time.Duration
	// Jitter is the greatest part of a pause that is added at random: 0.1 is 10 %.
	Jitter float64
	// Delays are the pauses after each failure, in place of the backoff. The last pause repeats.
	Delays []time.Duration
	// MaxInFlight bounds the messages that are leased at once in a partition, MaxInFlightPerConsumer those of one
	// named consumer.
	MaxInFlight, MaxInFlightPerConsumer uint32
	// SingleActiveConsumer hands out to one consumer at a time.
	SingleActiveConsumer bool
	// RecordAfter is the age at which a lease is recorded, and so outlives the group's home.
	RecordAfter time.Duration
	// DeadLetterQueue is the queue to which dead letters move. The queue must exist.
	DeadLetterQueue string
	// StartLatest makes a new group skip the messages that the queue holds. A group that exists keeps its position.
	StartLatest bool
	// KeyBatches lets one receive get several messages of a key, in order. The queue must have key order.
	KeyBatches bool
	// UnlimitedAttempts retries a message until it is acked, rejected or expired. MaxAttempts and DeadAtReceive then
	// have no effect.
	UnlimitedAttempts bool
	// DeadAtReceive makes a message a dead letter only when a receive would get it after its last attempt. A late ack
	// counts until then.
	DeadAtReceive bool
	// Fair hands out keys with few messages in flight before keys with many. The queue must not have key order.
	Fair bool
	// Rate bounds the hand-outs of the whole group, and RatePerKey those of each key. Retries count.
	Rate, RatePerKey Rate
	// MaxInFlightPerKey bounds the messages of one key that are leased at once. Without key order, a limit per key
	// makes the group fair.
	MaxInFlightPerKey uint32
	// Filter chooses the group's messages: those that any clause matches, such as "type=order.*,region=eu|us".
	// docs/use/filters.md has the rules. A changed filter holds for later messages. EnsureGroup only adds to a
	// filter that a group has, unless ReplaceFilter is set.
	Filter []string
	// ReplaceFilter lets Filter narrow the filter of a group that exists. An old version of the program then does
	// so too whenever it starts.
	ReplaceFilter bool
}

// Rate is Count messages in each Period, which is at most a day. The zero value is no limit.
type Rate struct {
	Count  uint32
	Period time.Duration
	// Burst is how many messages may go at once after a pause. It defaults to a tenth of a second's worth, at least 1.
	Burst uint32
}

func (s *QueueSpec) request(name string) (*tierqv1.CreateQueueRequest, *code.Error) {
	var u units
	o := &tierqv1.QueueOptions{
		Ordering:       when(s.KeyOrder, tierqv1.Ordering_ORDERING_KEY),
		Overflow:       when(s.DropOldest, tierqv1.Overflow_OVERFLOW_DROP_OLDEST),
		Durability:     when(s.StrictDurability, tierqv1.Durability_DURABILITY_STRICT),
		Mode:           when(s.Log, tierqv1.QueueMode_QUEUE_MODE_LOG),
		StrictSequence: s.StrictSequence,
		MaxBodyBytes:   s.MaxBodyBytes,
		MaxBytes:       s.MaxBytes,
		MaxMessages:    s.MaxMessages,
		TtlMs:          u.millis("TTL", s.TTL),
		MaxDelayMs:     u.millis("MaxDelay", s.MaxDelay),
		DedupMs:        u.millis("DedupWindow", s.DedupWindow),
		RetainMs:       u.millis("RetainAge", s.RetainAge),
		RetainBytes:    s.RetainBytes,
		RetainMessages: s.RetainMessages,

		KeepUnmatchedMs:    u.millis("KeepUnmatched", s.KeepUnmatched),
		KeepUnmatchedBytes: s.KeepUnmatchedBytes,
	}
	if s.Witnesses != 0 && s.Replicas == 0 {
		return nil, code.New(code.InvalidArgument, "Witnesses needs Replicas: use Replicas 2 with Witnesses 1")
	}
	return &tierqv1.CreateQueueRequest{
		Name: name, Options: o, Partitions: s.Partitions, Replicas: s.Replicas, Witnesses: s.Witnesses,
	}, cmp.Or(u.err, checkText("a queue's name", name))
}

func (s *GroupSpec) request(queue, name string) (*tierqv1.CreateGroupRequest, *code.Error) {
	var u units
	c := &tierqv1.GroupConfig{
		LeaseMs:                u.millis("Lease", s.Lease),
		MaxAttempts:            s.MaxAttempts,
		BackoffBaseMs:          u.millis("Backoff", s.Backoff),
		BackoffFactorPermille:  u.permille("BackoffFactor", s.BackoffFactor, 1, 100),
		BackoffCapMs:           u.millis("BackoffCap", s.BackoffCap),
		JitterPermille:         u.permille("Jitter", s.Jitter, 0.001, 1),
		MaxInFlight:            s.MaxInFlight,
		MaxInFlightPerConsumer: s.MaxInFlightPerConsumer,
		SingleActiveConsumer:   s.SingleActiveConsumer,
		RecordAfterMs:          u.millis("RecordAfter", s.RecordAfter),
		DeadLetterQueue:        s.DeadLetterQueue,
		KeyBatches:             s.KeyBatches,
		UnlimitedAttempts:      s.UnlimitedAttempts,
		DeadAtReceive:          s.DeadAtReceive,
		Fair:                   s.Fair,
	}
	limits := &tierqv1.Limits{
		Rate: u.rate("Rate", s.Rate), RatePerKey: u.rate("RatePerKey", s.RatePerKey),
		MaxInFlightPerKey: s.MaxInFlightPerKey,
	}
	c.Limits = when(!limits.IsEmpty(), limits)
	filter, err := tierqv1.ParseFilter(s.Filter...)
	if err != nil {
		return nil, code.Of(err)
	}
	c.Filter = when(!filter.IsEmpty(), filter)
	for _, d := range s.Delays {
		c.DelaysMs = append(c.DelaysMs, u.millis("Delays", d))
	}
	return &tierqv1.CreateGroupRequest{
		Queue: queue, Name: cmp.Or(name, "$default"), Config: c,
		Start: when(s.StartLatest, &tierqv1.Start{At: "latest"}),
	}, cmp.Or(u.err, checkText("a name", queue, name, s.DeadLetterQueue))
}

// when returns the value if set is true, and else the zero value.
func when[T any](set bool, value T) (out T) {
	if set {
		out = value
	}
	return out
}

// units converts the fields of a spec to the units of the API, and keeps the first refusal.
type units struct{ err *code.Error }

func (u *units) millis(field string, d time.Duration) uint64 {
	if d < 0 && u.err == nil {
		u.err = code.New(code.InvalidArgument, "%s: %v is below zero: use a longer time, or 0", field, d)
	}
	return wireMillis(d)
}

func (u *units) rate(field string, r Rate) *tierqv1.Rate {
	if r == (Rate{}) {
		return nil
	}
	if (r.Count == 0 || r.Period <= 0) && u.err == nil {
		u.err = code.New(code.InvalidArgument, "%s needs both Count and Period, such as 100 and time.Second", field)
	}
	return &tierqv1.Rate{Count: r.Count, PeriodMs: wireMillis(r.Period), Burst: r.Burst}
}

func (u *units) permille(field string, v, least, most float64) uint32 {
	if v != 0 && !(v >= least && v <= most) && u.err == nil {
		u.err = code.New(code.InvalidArgument, "%s: %v: use %v to %v, or 0", field, v, least, most)
	}
	return uint32(math.Round(v * 1000))
}
