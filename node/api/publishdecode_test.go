package api

import (
	"bytes"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

func encodedBatch(t testing.TB, messages ...*tierqv1.OutMessage) []byte {
	data, err := proto.Marshal(&tierqv1.PublishRequest{Queue: "q", Messages: messages, Partition: proto.Uint32(0)})
	require.NoError(t, err)
	return data
}

// decodeBatch agrees with the library on every input, and keeps nothing of it.
func FuzzDecodeBatch(f *testing.F) {
	plain := &tierqv1.OutMessage{Body: []byte("b"), Key: []byte("k"), DedupId: []byte("d"), Seq: 300}
	rich := &tierqv1.OutMessage{Body: []byte("b"), TtlMs: 5, BodyText: "t", Headers: []*tierqv1.Header{{Name: "n"}}}
	f.Add(encodedBatch(f, plain, rich, &tierqv1.OutMessage{}))
	f.Add([]byte("\x12\x06\x0a\x01a\x0a\x01b\x12\x02\x0a\x00\x10\x01")) // a body twice, an empty one, a wrong type
	f.Add([]byte("\x12\x03\x0a\x05a"))
	f.Add([]byte("\x12\x01\x38"))
	large := &tierqv1.OutMessage{Body: make([]byte, leastBatchBytes)}
	beginning := encodedBatch(f, large, plain)
	f.Fuzz(func(t *testing.T, rest []byte) {
		data := append(bytes.Clone(beginning), rest...)
		var want, got tierqv1.PublishRequest
		wantErr, err := proto.Unmarshal(data, &want), decodeBatch(proto.UnmarshalOptions{}, data, &got)
		require.Equal(t, wantErr == nil, err == nil, "%v; %v", wantErr, err)
		clear(data)
		require.True(t, err != nil || proto.Equal(&want, &got))
	})
}

func TestBatchSharesItsMemory(t *testing.T) {
	messages := make([]*tierqv1.OutMessage, 500)
	for i := range messages {
		messages[i] = &tierqv1.OutMessage{Body: make([]byte, 256), Seq: uint64(i + 1)}
	}
	data := encodedBatch(t, messages...)
	var got tierqv1.PublishRequest
	require.Less(t, testing.AllocsPerRun(10, func() {
		require.NoError(t, decodeBatch(proto.UnmarshalOptions{}, data, &got))
	}), 50.0)
	require.Equal(t, 256, cap(got.Messages[0].Body), "an append must not reach the next message")
}
