package api

import (
	"context"
	"net/http"
	"strings"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/tierq/tierq/queue"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

const (
	// answerBytes bounds the encoded messages of one answer or push, unless it has only one. gRPC clients refuse more
	// than 4 MiB by default. The difference is for the other fields, of which 64 homes' addresses are the largest.
	answerBytes = 4<<20 - 32<<10
	// deliveryOverhead is the most that protobuf adds to the payload (body, key, headers) of a delivery: the tags and
	// lengths of each header, the last failure, the idempotency key, and 256 bytes for the receipt and the numbers.
	deliveryOverhead = 12*queue.MaxHeaders + queue.MaxReasonBytes + queue.MaxJobIDBytes + 256
)

// answerSize counts the messages of one answer as its client gets them. The zero value is an empty protobuf answer.
type answerSize struct {
	json    bool
	encoded int
}

// emptyAnswer returns the size of an empty answer to a request with these headers.
func emptyAnswer(h http.Header) answerSize {
	return answerSize{json: strings.Contains(strings.ToLower(h.Get("Content-Type")), "json")}
}

// payloadRoom returns how many bytes of payload to ask of a home for up to n more deliveries. As protobuf these
// deliveries always fit. JSON can add more than deliveryOverhead, so add has the last word.
func (a *answerSize) payloadRoom(n int) int {
	room := answerBytes - a.encoded - n*deliveryOverhead
	if a.json {
		return room / 4 * 3 // base64
	}
	return room
}

// of returns the size of m as an element of a list.
func (a *answerSize) of(m proto.Message) int {
	if a.json {
		text, _ := protojson.Marshal(m) // The codec reports the same error when it encodes the answer.
		return len(text) + len(", ")
	}
	return protowire.SizeTag(1) + protowire.SizeBytes(proto.Size(m))
}

// add counts m if the answer has room for it. The first message of an answer always fits.
func (a *answerSize) add(m proto.Message) bool {
	size := a.of(m)
	if a.encoded > 0 && a.encoded+size > answerBytes {
		return false
	}
	a.encoded += size
	return true
}

// fit adds the longest prefix of list that the answer has room for, and splits list there.
func fit[M proto.Message](a *answerSize, list []M) (taken, rest []M) {
	for i, m := range list {
		if !a.add(m) {
			return list[:i], list[i:]
		}
	}
	return list, nil
}

func protoMessages(ds []Delivery, queueName string, partition Partition) []*tierqv1.Message {
	out := make([]*tierqv1.Message, len(ds))
	for i, d := range ds {
		out[i] = protoMessage(d, queueName, partition)
	}
	return out
}

// giveBack releases leased messages that will not be sent, even if ctx has ended. If the release fails, the leases run
// out.
func (s groupService) giveBack(ctx context.Context, queueName, group string, unsent []*tierqv1.Message) {
	receipts := map[uint32][]string{}
	for _, m := range unsent {
		receipts[m.Partition] = append(receipts[m.Partition], m.Receipt)
	}
	for p, part := range receipts {
		s.settleUnasked(ctx, Settle{
			Kind: SettleRelease, Queue: queueName, Partition: &p, Group: group, Receipts: part, Unsent: true})
	}
}

// cutPage shortens a page of stored messages to one answer, and points its cursor at the rest. The page may come from
// several partitions or from another host. Other answers stay as they are.
func cutPage(size answerSize, answer any) {
	switch page := answer.(type) {
	case *tierqv1.BrowseResponse:
		if taken, rest := fit(&size, page.Messages); len(rest) > 0 {
			page.Messages, page.NextPartition, page.NextAddress = taken, rest[0].Partition, rest[0].Address
		}
	case *tierqv1.FindMessagesResponse:
		if taken, rest := fit(&size, page.Messages); len(rest) > 0 {
			next := rest[0].Message
			page.Messages, page.NextPartition, page.NextAddress = taken, next.Partition, next.Address
		}
	case *tierqv1.ListDeadLettersResponse:
		if taken, rest := fit(&size, page.DeadLetters); len(rest) > 0 {
			page.DeadLetters, page.NextPartition, page.NextAddress = taken, rest[0].Partition, rest[0].Address
		}
	case *tierqv1.ListDelayedResponse:
		if taken, rest := fit(&size, page.Messages); len(rest) > 0 {
			last := taken[len(taken)-1]
			page.Messages = taken
			page.Next = &tierqv1.DelayedPosition{
				VisibleUnixMs: last.VisibleUnixMs, Partition: last.Partition, Address: last.Address,
			}
		}
	}
}
