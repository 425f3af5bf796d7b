package plainhttp

import (
	"bytes"
	"context"
	"net/http"

	"google.golang.org/protobuf/proto"

	"github.com/tierq/tierq/node/internal/admission"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/code"
)

// messageBody takes the request's body as the message's, whatever its Content-Type.
var messageBody = &admission.Procedure{Publish: true, Raw: &admission.Raw{
	Decode: func(data []byte, msg proto.Message) error {
		msg.(*tierqv1.PublishRequest).Messages[0].Body = bytes.Clone(data)
		return nil
	},
}}

// published is the answer to a publish. Numbers of 64 bits are strings, because jq and JavaScript round them.
type published struct {
	Partition  uint32 `json:"partition"`
	Address    uint64 `json:"address,string"`
	Duplicate  bool   `json:"duplicate"`
	DataCopies uint32 `json:"data_copies,omitempty"`
	Warning    string `json:"warning,omitempty"`
	ID         string `json:"id"`
}

func publish(ctx context.Context, c *call, w http.ResponseWriter) *failure {
	q := &c.query
	message := &tierqv1.OutMessage{
		Key: q.bytes("key"), DedupId: q.bytes("dedup_id"), Headers: withTrace(q.headers(), c.header),
		DelayMs: orZero(q.millis("delay")), TtlMs: orZero(q.millis("ttl")), DueUnixMs: q.unixMillis("due"),
		Priority: q.priority(),
	}
	if message.DelayMs != 0 && message.DueUnixMs != 0 {
		q.refuse("delay and due exclude each other: give one")
	}
	resp, failed := invoke(ctx, c, c.Queues.Publish, &tierqv1.PublishRequest{
		Queue: c.queue, Messages: []*tierqv1.OutMessage{message},
	})
	if failed != nil {
		return failed
	}
	r := resp.GetResults()[0]
	if r.GetCode() != 0 {
		return failureOf(refusalOf(r.GetCode(), r.GetText(), mayBeStored(code.Code(r.GetCode()))))
	}
	answer := published{
		Partition: r.GetPartition(), Address: r.GetAddress(), Duplicate: r.GetDuplicate(),
		DataCopies: resp.GetDataCopies(),
		ID:         tierqv1.JobID{Queue: c.queue, Partition: r.GetPartition(), Address: r.GetAddress()}.String(),
	}
	if resp.GetWarning() != 0 {
		answer.Warning = code.Code(resp.GetWarning()).String()
	}
	writeJSON(w, http.StatusOK, answer)
	return nil
}

// mayBeStored judges the result of a message, which has no effect of its own.
func mayBeStored(c code.Code) bool {
	switch c {
	case code.QuorumLost, code.Unknown, code.Internal, code.DeadlineExceeded, code.Unavailable, code.ShuttingDown:
		return true
	}
	return false
}
