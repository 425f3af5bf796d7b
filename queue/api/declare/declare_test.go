package declare

import (
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	pb "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/code"
)

func TestQueue(t *testing.T) {
	type create = pb.CreateQueueRequest
	type options = pb.QueueOptions
	const key = pb.Ordering_ORDERING_KEY
	plain := &pb.Queue{
		Options: &options{TtlMs: 60, MaxBytes: 9, Version: 7}, Partitions: make([]*pb.Partition, 4), GrowingTo: 6,
		Replicas: 2, Witnesses: 1,
	}
	keyed := &pb.Queue{Options: &options{Ordering: key, Paused: true}, Partitions: make([]*pb.Partition, 4)}
	for name, c := range map[string]struct {
		have *pb.Queue
		want *create
		text string
	}{
		"nothing named":     {plain, &create{}, ""},
		"the same":          {plain, &create{Options: &options{TtlMs: 60}, Replicas: 2, Witnesses: 1}, ""},
		"pause and version": {plain, &create{Options: &options{Paused: true, Version: 1}}, ""},
		"has grown":         {plain, &create{Partitions: 2}, ""},
		"grows":             {plain, &create{Partitions: 6}, ""},
		"an older host":     {keyed, &create{Replicas: 3, Partitions: 4}, ""},
		"changeable": {plain, &create{Options: &options{TtlMs: 5, StrictSequence: true}, Partitions: 8},
			"(strict_sequence is false, not true; ttl_ms is 60, not 5; partitions is 6, not 8): " +
				"change the queue with " +
				"`tierq queue configure q --strict-sequence --ttl 5ms` and `tierq queue grow q --partitions 8`, " +
				"or with EnsureQueue of the Go client"},
		"fixed": {plain, &create{Options: &options{Ordering: key}, Replicas: 3},
			"(ordering is ORDERING_NONE, not ORDERING_KEY; replicas is 2 with 1 witness, not 3): " +
				"this queue's ordering cannot change, so create a queue of another name"},
		"another layout": {plain, &create{Replicas: 3},
			"(replicas is 2 with 1 witness, not 3): change the queue with `tierq queue configure q --replicas 3`"},
		"fewer with key order": {keyed, &create{Partitions: 2},
			"(partitions is 4, not 2): this queue's partitions cannot change, so create a queue of another name"},
	} {
		err := QueueRefusal("q", Queue(c.have, c.want))
		if c.text == "" {
			require.NoError(t, err, name)
			continue
		}
		require.Equal(t,
			code.New(code.QueueExistsMismatch, `queue "q" exists with other options %s`, c.text), err, name)
	}
}

func TestGroup(t *testing.T) {
	have := &pb.GroupConfig{MaxAttempts: 3, LeaseMs: 10, DelaysMs: []uint64{1, 2}}
	require.Empty(t, Group(have, nil))
	require.Empty(t, Group(have, &pb.GroupConfig{DelaysMs: []uint64{1, 2}, Paused: true}))
	want := &pb.GroupConfig{MaxAttempts: 5, DelaysMs: []uint64{12}, DeadLetterQueue: "dead"}
	require.EqualError(t, GroupRefusal("q", "$default", Group(have, want)),
		`GROUP_EXISTS_MISMATCH (0x2002): group "$default" exists with other options (max_attempts is 3, not 5; `+
			`delays_ms is [1,2], not [12]; dead_letter_queue is "", not "dead"): change the group with `+
			"`tierq group configure q '$default' --max-attempts 5 --delays 12ms --dead-letter-queue dead`, "+
			"or with EnsureGroup of the Go client")
	Merge(have, want)
	want.LeaseMs = 10
	require.True(t, proto.Equal(want, have), "%v", have)
}

// An option that is added to the API is compared too, and text must be able to tell its values apart.
func TestEveryOptionIsCompared(t *testing.T) {
	for _, empty := range []proto.Message{&pb.QueueOptions{}, &pb.GroupConfig{}, &pb.Limits{}} {
		fields := empty.ProtoReflect().Descriptor().Fields()
		for i := range fields.Len() {
			f, m := fields.Get(i), empty.ProtoReflect().New()
			one, ok := map[protoreflect.Kind]any{
				protoreflect.BoolKind: true, protoreflect.StringKind: "a", protoreflect.Uint32Kind: uint32(1),
				protoreflect.Uint64Kind: uint64(1), protoreflect.EnumKind: protoreflect.EnumNumber(1),
			}[f.Kind()]
			if f.Message() != nil {
				rate := &pb.Rate{Count: 1, PeriodMs: 1000}
				one, ok = map[protoreflect.Name]any{
					"Rate": rate.ProtoReflect(), "Limits": (&pb.Limits{Rate: rate}).ProtoReflect(),
					"Filter": (&pb.Filter{Text: []string{"a=b"}}).ProtoReflect(),
				}[f.Message().Name()]
			}
			require.True(t, ok, "%s is of a new kind", f.FullName())
			if f.IsList() {
				m.Mutable(f).List().Append(protoreflect.ValueOf(one))
			} else {
				m.Set(f, protoreflect.ValueOf(one))
			}
			ignored := f.Name() == "paused" || f.Name() == "version"
			require.Equal(t, ignored, len(compare(empty, m.Interface())) == 0, f.FullName())
			require.Empty(t, compare(m.Interface(), empty), f.FullName())
		}
	}
}
