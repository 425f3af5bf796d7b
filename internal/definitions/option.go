package definitions

import (
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

// Option ties a field of the protocol to its key in the file, its flag and its column.
type Option struct {
	// Field is the name in the protocol.
	Field string
	// Key is the name in the file. The flag has the same name, with dashes.
	Key  string
	Unit Unit
	// Column is the heading in the answer of `configure`. Place counts those columns from 1. Scripts count them too, so
	// a new option takes the next number.
	Column string
	Place  int
	Help   Help

	field protoreflect.FieldDescriptor
	// within is the field of the message that has field; nil if the options' own message has it.
	within protoreflect.FieldDescriptor
}

// Unit says what a field's number counts.
type Unit uint8

// The units.
const (
	Plain   Unit = iota // a count, a switch, a text or a choice, as the field's type says
	Bytes               // written as a size; the key must have the word "bytes"
	Millis              // written as a duration, or as a list of durations
	Lease               // Millis up to the longest lease
	Factor              // thousandths, written as 1.5
	Percent             // thousandths, written as percent
	Rate                // a message of that name, written as 100/1s or 10/1m:5
	Filter              // a message of that name, written as a list of clauses
)

// Help is the text of an option's flag in each command. A command without a text has no such flag.
type Help struct{ Create, Configure string }

func help(text string) Help { return Help{text, text} }

// helpAndZero adds what 0 stands for. Only a create takes that value for a flag that is left out.
func helpAndZero(text, zero string) Help {
	return Help{text + " (default " + zero + ")", text + "; 0 means " + zero}
}

// The tables are in the order of an export. Flags, refusals, columns and the file all follow from them.

var queueTable = []*Option{
	{Field: "ordering", Key: "ordering", Column: "ORDERING", Place: 3,
		Help: Help{Create: "none, or key: deliver the messages of each key in order, one at a time (FIFO)"}},
	{Field: "mode", Key: "mode", Column: "MODE", Place: 2,
		Help: help("work: delete a message once every group has finished it; log: keep messages for replay")},
	{Field: "durability", Key: "durability", Column: "DURABILITY", Place: 5,
		Help: help("what to do if only one full replica is in sync: available accepts publishes with one copy, " +
			"strict refuses them")},
	{Field: "overflow", Key: "overflow", Column: "OVERFLOW", Place: 4,
		Help: help("what a full queue does: reject refuses new messages, drop-oldest deletes the oldest")},
	{Field: "strict_sequence", Key: "strict_sequence", Column: "STRICT_SEQUENCE", Place: 15,
		Help: help("require every producer's sequence numbers to have no gaps")},
	{Field: "max_body_bytes", Key: "max_body_bytes", Unit: Bytes, Column: "MAX_BODY_BYTES", Place: 6,
		Help: help("maximum size of a message body; 0 means the default, 1 MiB")},
	{Field: "max_bytes", Key: "max_bytes", Unit: Bytes, Column: "MAX_BYTES", Place: 7,
		Help: help("maximum bytes stored in each partition; 0 means the default, 16 GiB")},
	{Field: "max_messages", Key: "max_messages", Column: "MAX_MESSAGES", Place: 8,
		Help: Help{"maximum number of messages in each partition (default none)",
			"maximum number of messages in each partition; 0 means no limit"}},
	{Field: "ttl_ms", Key: "ttl", Unit: Millis, Column: "TTL_MS", Place: 9,
		Help: helpAndZero("time to live (TTL) of messages", "none")},
	{Field: "max_delay_ms", Key: "max_delay", Unit: Millis, Column: "MAX_DELAY_MS", Place: 10,
		Help: helpAndZero("maximum delivery delay of a message", "720h")},
	{Field: "dedup_ms", Key: "dedup_window", Unit: Millis, Column: "DEDUP_MS", Place: 14,
		Help: help("deduplication window: how long dedup ids are remembered (default 5m)")},
	{Field: "retain_ms", Key: "retain_age", Unit: Millis, Column: "RETAIN_MS", Place: 11,
		Help: help("retention in log mode: keep messages for this long (default: no limit)")},
	{Field: "retain_bytes", Key: "retain_bytes", Unit: Bytes, Column: "RETAIN_BYTES", Place: 12,
		Help: help("retention in log mode: keep about this many bytes (default: no limit)")},
	{Field: "retain_messages", Key: "retain_messages", Column: "RETAIN_MESSAGES", Place: 13,
		Help: help("retention in log mode: keep about this many messages (default: no limit)")},
	{Field: "keep_unmatched_ms", Key: "keep_unmatched", Unit: Millis, Column: "KEEP_UNMATCHED_MS", Place: 16,
		Help: helpAndZero("how long to keep messages that match no group's filter", "24h")},
	{Field: "keep_unmatched_bytes", Key: "keep_unmatched_bytes", Unit: Bytes, Column: "KEEP_UNMATCHED_BYTES", Place: 17,
		Help: help("maximum bytes of unmatched messages in each partition; 0 means the default, 64 MiB")},
	{Field: "paused", Key: "paused", Column: "PAUSED", Place: 1},
}

var groupTable = []*Option{
	{Field: "lease_ms", Key: "lease", Unit: Lease, Column: "LEASE_MS", Place: 2,
		Help: helpAndZero("visibility timeout: how long a received message stays hidden from other consumers", "30s")},
	{Field: "max_attempts", Key: "max_attempts", Column: "MAX_ATTEMPTS", Place: 3,
		Help: helpAndZero("number of failed attempts after which a message becomes a dead letter", "5")},
	{Field: "backoff_base_ms", Key: "backoff", Unit: Millis, Column: "BACKOFF_MS", Place: 4,
		Help: helpAndZero("initial backoff: the retry delay after the first failure", "1s")},
	{Field: "backoff_factor_permille", Key: "backoff_factor", Unit: Factor, Column: "BACKOFF_FACTOR", Place: 5,
		Help: help("factor by which the backoff grows after each failure; 0 means the default, 2")},
	{Field: "backoff_cap_ms", Key: "backoff_cap", Unit: Millis, Column: "BACKOFF_CAP_MS", Place: 6,
		Help: help("maximum backoff; 0 means the default: 30s, or the initial backoff if that is longer")},
	{Field: "jitter_permille", Key: "jitter", Unit: Percent, Column: "JITTER_PERMILLE", Place: 7,
		Help: help("add a random amount of up to this percentage to each backoff; 0 means the default, 10")},
	{Field: "delays_ms", Key: "delays", Unit: Millis, Column: "DELAYS_MS", Place: 8,
		Help: help("list of retry delays to use instead of the backoff, such as 30s,5m,1h; the last delay repeats; " +
			"an empty value clears the list")},
	{Field: "dead_letter_queue", Key: "dead_letter_queue", Column: "DEAD_LETTER_QUEUE", Place: 13,
		Help: help("move dead letters to this dead-letter queue (DLQ); with an empty value they stay in the group")},
	{Field: "max_in_flight", Key: "max_in_flight", Column: "MAX_IN_FLIGHT", Place: 9,
		Help: help("maximum number of messages that are leased at once; 0 means the default, 20000")},
	{Field: "max_in_flight_per_consumer", Key: "max_in_flight_per_consumer",
		Column: "MAX_IN_FLIGHT_PER_CONSUMER", Place: 10,
		Help: help("maximum number of messages that one named consumer may lease at once (prefetch); 0 means no " +
			"separate limit")},
	{Field: "single_active_consumer", Key: "single_active_consumer", Column: "SINGLE_ACTIVE_CONSUMER", Place: 11,
		Help: help("deliver to only one consumer at a time")},
	{Field: "record_after_ms", Key: "record_after", Unit: Lease, Column: "RECORD_AFTER_MS", Place: 12,
		Help: helpAndZero("replicate a lease once it has been open this long, so that it survives a failover of the "+
			"group's home", "1s")},
	{Field: "key_batches", Key: "key_batches", Column: "KEY_BATCHES", Place: 14,
		Help: help("with key order, let one receive call get several messages with the same key")},
	{Field: "unlimited_attempts", Key: "unlimited_attempts", Column: "UNLIMITED_ATTEMPTS", Place: 15,
		Help: help("retry forever, instead of dead-lettering after too many failures; overrides --max-attempts and " +
			"--dead-at-receive")},
	{Field: "dead_at_receive", Key: "dead_at_receive", Column: "DEAD_AT_RECEIVE", Place: 16,
		Help: help("after the last attempt, dead-letter a message only when it would be received again, as SQS does")},
	{Field: "fair", Key: "fair", Column: "FAIR", Place: 17,
		Help: help("without key order, deliver keys with few messages in flight first (fair queuing)")},
	{Field: "rate", Key: "rate", Unit: Rate, Column: "RATE", Place: 18,
		Help: help("rate limit for the group's deliveries, such as 100/1s, or 10/1m:5 for a burst of 5; \"none\" " +
			"removes the limit")},
	{Field: "rate_per_key", Key: "rate_per_key", Unit: Rate, Column: "RATE_PER_KEY", Place: 19,
		Help: help("rate limit for the deliveries of each key, written like --rate")},
	{Field: "max_in_flight_per_key", Key: "max_in_flight_per_key", Column: "MAX_IN_FLIGHT_PER_KEY", Place: 20,
		Help: help("maximum number of messages with the same key that are leased at once; 0 means no limit")},
	{Field: "filter", Key: "filter", Unit: Filter, Column: "FILTER", Place: 21, Help: Help{
		Create: "deliver only messages that match, such as 'type=order.*,region=eu|us'; repeat the flag for " +
			"alternatives",
		Configure: "deliver only matching messages, among those published from now on; repeat the flag for " +
			"alternatives; \"none\" removes the filter"}},
	{Field: "paused", Key: "paused", Column: "PAUSED", Place: 1,
		Help: Help{Create: "create the group with delivery paused",
			Configure: "pause delivery; --paused=false resumes it"}},
}

// tenantTable serves only the file. The commands of a tenant have flags and columns of their own.
var tenantTable = []*Option{
	{Field: "max_queues", Key: "max_queues"},
	{Field: "max_partitions", Key: "max_partitions"},
	{Field: "max_bytes", Key: "max_bytes", Unit: Bytes},
	{Field: "publish_rate", Key: "publish_rate"},
	{Field: "max_groups", Key: "max_groups"},
	{Field: "max_leases", Key: "max_leases"},
	{Field: "max_streams", Key: "max_streams"},
}

func init() {
	for _, m := range []proto.Message{&tierqv1.QueueOptions{}, &tierqv1.GroupConfig{}, &tierqv1.Tenant{}} {
		for _, o := range OptionsOf(m) {
			fields := m.ProtoReflect().Descriptor().Fields()
			if o.field = fields.ByName(protoreflect.Name(o.Field)); o.field == nil {
				o.within = fields.ByName("limits")
				o.field = o.within.Message().Fields().ByName(protoreflect.Name(o.Field))
			}
		}
	}
}

// OptionsOf returns the table of a message's type. The caller must not change the table.
func OptionsOf(m proto.Message) []*Option {
	switch m.(type) {
	case *tierqv1.QueueOptions:
		return queueTable
	case *tierqv1.GroupConfig:
		return groupTable
	case *tierqv1.Tenant:
		return tenantTable
	}
	return nil
}

// Find returns an option of a queue, or else of a group, by its field as Go or the protocol spells it; nil for none.
func Find(field string) *Option {
	for _, o := range slices.Concat(queueTable, groupTable) {
		if o.isSpelled(field) {
			return o
		}
	}
	return nil
}

func (o *Option) isSpelled(field string) bool {
	return strings.EqualFold(strings.ReplaceAll(field, "_", ""), strings.ReplaceAll(o.Field, "_", ""))
}

// Flag returns the flag's name, without the leading dashes.
func (o *Option) Flag() string { return strings.ReplaceAll(o.Key, "_", "-") }

// Descriptor returns the field of the protocol.
func (o *Option) Descriptor() protoreflect.FieldDescriptor { return o.field }

// Get returns the option's value in m.
func (o *Option) Get(m proto.Message) protoreflect.Value {
	holder := m.ProtoReflect()
	if o.within != nil {
		holder = holder.Get(o.within).Message()
	}
	return holder.Get(o.field)
}

// Clear sets the option to its zero value. A cleared limit leaves the message of limits there, so a host removes it.
func (o *Option) Clear(m proto.Message) { o.holder(m).Clear(o.field) }

// holder returns the message that has the option's field, to be changed.
func (o *Option) holder(m proto.Message) protoreflect.Message {
	if o.within != nil {
		return m.ProtoReflect().Mutable(o.within).Message()
	}
	return m.ProtoReflect()
}
