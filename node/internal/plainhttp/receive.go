package plainhttp

import (
	"bytes"
	"context"
	"net/http"
	"time"
	"unicode/utf8"

	"google.golang.org/protobuf/proto"

	"github.com/tierq/tierq/node/internal/admission"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/code"
)

// noBody refuses a body, so that `curl -d max=10` is not ignored. Some libraries cannot send less than {}.
var noBody = &admission.Procedure{Raw: &admission.Raw{
	Decode: func(data []byte, _ proto.Message) error {
		if !isEmpty(data) {
			return code.New(code.InvalidArgument, "body: this call takes none: put its parameters in the URL")
		}
		return nil
	},
}}

func isEmpty(body []byte) bool {
	body = bytes.TrimSpace(body)
	return len(body) == 0 || string(body) == "{}"
}

type received struct {
	Messages []message `json:"messages"`
	Warning  string    `json:"warning,omitempty"`
}

// message has each field of bytes as text if the bytes are UTF-8, and otherwise as base64.
type message struct {
	Receipt     string   `json:"receipt"`
	Body        *string  `json:"body,omitempty"`
	BodyBase64  []byte   `json:"body_base64,omitempty"`
	Key         *string  `json:"key,omitempty"`
	KeyBase64   []byte   `json:"key_base64,omitempty"`
	Headers     []header `json:"headers,omitempty"`
	Partition   uint32   `json:"partition"`
	Address     uint64   `json:"address,string"`
	Attempt     uint32   `json:"attempt"`
	LeaseMs     uint32   `json:"lease_ms"`
	Published   string   `json:"published"`
	LastFailure string   `json:"last_failure,omitempty"`
	Priority    uint32   `json:"priority,omitempty"`

	FirstDelivered string `json:"first_delivered,omitempty"`
	Round          uint32 `json:"round,omitempty"`
	ProducerID     uint64 `json:"producer_id,omitempty,string"`
	Seq            uint64 `json:"seq,omitempty,string"`

	MaxInFlightPerKey uint32 `json:"max_in_flight_per_key,omitempty"`

	ID             string `json:"id"`
	IdempotencyKey string `json:"idempotency_key"`
}

type header struct {
	Name        string  `json:"name"`
	Value       *string `json:"value,omitempty"`
	ValueBase64 []byte  `json:"value_base64,omitempty"`
}

func receive(ctx context.Context, c *call, w http.ResponseWriter) *failure {
	q := &c.query
	req := &tierqv1.ReceiveRequest{
		Queue: c.queue, Group: q.text("group"), MaxMessages: q.count("max"), WaitMs: q.shortMillis("wait"),
		LeaseMs: q.millis("lease"), Consumer: q.text("consumer"), Forward: true,
		MaxBytes: uint32(q.number("max_bytes", 32)), Partition: q.partition(), MinIndex: q.number("min_index", 64),
		OnePerKey: q.flag("one_per_key"), KeepTurn: q.flag("keep_turn"), MaxPerKey: q.count("max_per_key"),
		CountExpiry: q.flag("count_expiry"),
	}
	if req.GetLeaseMs() == 0 {
		req.LeaseMs = nil // As for `tierq receive`, 0 means the group's lease.
	}
	resp, failed := invoke(ctx, c, c.Groups.Receive, req)
	if failed != nil {
		return failed
	}
	answer := received{Messages: []message{}, Warning: resp.GetWarning()}
	for _, m := range resp.GetMessages() {
		answer.Messages = append(answer.Messages, messageOf(c.queue, m))
	}
	if c.connection.Err() != nil {
		// A client that has only closed its sending side still reads the failure.
		failed = failureOf(code.New(code.Unavailable, "the connection was closed before the answer: receive again"))
	} else if writeJSON(w, http.StatusOK, answer) && http.NewResponseController(w).Flush() == nil {
		return nil
	}
	c.GiveBack(ctx, c.queue, req.GetGroup(), resp.GetMessages())
	return failed
}

func messageOf(queue string, m *tierqv1.Message) message {
	out := message{
		ID:             tierqv1.JobID{Queue: queue, Partition: m.GetPartition(), Address: m.GetAddress()}.String(),
		IdempotencyKey: m.IdempotencyKeyIn(queue), FirstDelivered: optionalTime(m.GetFirstDeliveredUnixMs()),

		Receipt: m.GetReceipt(), Partition: m.GetPartition(), Address: m.GetAddress(), Attempt: m.GetAttempt(),
		LeaseMs: uint32(m.GetLeaseMs()), LastFailure: m.GetLastFailure(), Priority: m.GetPriority(),
		MaxInFlightPerKey: m.GetMaxInFlightPerKey(),
		Published:         timeText(m.GetPublishedUnixMs()), Round: m.GetRound(),
		ProducerID: m.GetProducerId(), Seq: m.GetSeq(),
	}
	out.Body, out.BodyBase64 = textOrBytes(m.GetBody())
	if len(m.GetKey()) > 0 {
		out.Key, out.KeyBase64 = textOrBytes(m.GetKey())
	}
	for _, in := range m.GetHeaders() {
		h := header{Name: in.GetName()}
		h.Value, h.ValueBase64 = textOrBytes(in.GetValue())
		out.Headers = append(out.Headers, h)
	}
	return out
}

func timeText(unixMs uint64) string {
	return time.UnixMilli(int64(unixMs)).UTC().Format("2006-01-02T15:04:05.000Z07:00")
}

func textOrBytes(data []byte) (*string, []byte) {
	if utf8.Valid(data) {
		return new(string(data)), nil
	}
	return nil, data
}
