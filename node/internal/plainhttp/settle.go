package plainhttp

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net/http"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/tierq/tierq/internal/jsonfault"
	"github.com/tierq/tierq/node/internal/intake"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/code"
)

const (
	receiptsForm = `{"receipts":["RECEIPT", ...]}`
	// maxReceipts is the bound of tierq.v1, and receiptCost the memory of a receipt from its decoding to its result.
	maxReceipts = 1000
	receiptCost = 256
	// maxReceiptsBytes bounds the body of a settle.
	maxReceiptsBytes = 256 << 10
)

var receiptsBody = &intake.Procedure{Raw: &intake.Raw{Measure: measureReceipts, Decode: decodeReceipts}}

// measureReceipts counts by the commas, of which a receipt has none.
func measureReceipts(data []byte) (int, error) {
	n := bytes.Count(data, []byte{','}) + 1
	if n > maxReceipts || len(data) > maxReceiptsBytes {
		return 0, code.New(code.BatchTooLarge, "body: at most %d receipts in %d bytes are allowed: split it",
			maxReceipts, maxReceiptsBytes)
	}
	return n * receiptCost, nil
}

// decodeReceipts puts the receipts of a body into a settle, which may have a receipt of the query.
func decodeReceipts(data []byte, msg proto.Message) error {
	m := msg.ProtoReflect()
	list := m.Mutable(m.Descriptor().Fields().ByName("receipts")).List()
	var body map[string][]string
	oneField := bytes.Count(data, []byte{':'}) == 1 // The decoder would drop the first of two lists.
	if !isEmpty(data) && (!oneField || json.Unmarshal(data, &body) != nil) {
		const fix = "send " + receiptsForm + " and nothing else; parameters go in the URL"
		if fault := jsonfault.Find(data); fault != "" {
			return code.New(code.Malformed, "body: it is not JSON at %s: %s", fault, fix)
		}
		return code.New(code.Malformed, "body: %s", fix)
	}
	for name := range body {
		if name != "receipts" {
			return code.New(code.InvalidArgument, "body: unknown field %.64q: send %s", name, receiptsForm)
		}
	}
	switch receipts := body["receipts"]; {
	case len(receipts) > 0 && list.Len() > 0:
		return code.New(code.InvalidArgument, "receipt: the body has receipts too: use the parameter or the body")
	case len(receipts) == 0 && list.Len() == 0:
		return code.New(code.BatchEmpty, "receipt: say which, as ?receipt=RECEIPT or as the body %s", receiptsForm)
	default:
		for _, receipt := range receipts {
			list.Append(protoreflect.ValueOfString(receipt))
		}
	}
	return nil
}

func (q *query) receipts() []string {
	if receipt := q.text("receipt"); receipt != "" {
		return []string{receipt}
	}
	return nil
}

func ack(ctx context.Context, c *call, w http.ResponseWriter) *failure {
	q := &c.query
	resp, failed := invoke(ctx, c, c.Groups.Ack, &tierqv1.AckRequest{
		Queue: c.queue, Group: q.text("group"), Receipts: q.receipts(), Forward: true,
	})
	return answerSettle(w, resp, failed)
}

func nack(ctx context.Context, c *call, w http.ResponseWriter) *failure {
	q := &c.query
	resp, failed := invoke(ctx, c, c.Groups.Nack, &tierqv1.NackRequest{
		Queue: c.queue, Group: q.text("group"), Receipts: q.receipts(), Forward: true,
		DelayMs: q.millis("delay"), Reason: q.text("reason"),
	})
	return answerSettle(w, resp, failed)
}

func release(ctx context.Context, c *call, w http.ResponseWriter) *failure {
	q := &c.query
	resp, failed := invoke(ctx, c, c.Groups.Release, &tierqv1.ReleaseRequest{
		Queue: c.queue, Group: q.text("group"), Receipts: q.receipts(), Forward: true,
		DelayMs: orZero(q.millis("delay")), Hold: q.text("hold"),
	})
	return answerSettle(w, resp, failed)
}

func reject(ctx context.Context, c *call, w http.ResponseWriter) *failure {
	q := &c.query
	resp, failed := invoke(ctx, c, c.Groups.Reject, &tierqv1.RejectRequest{
		Queue: c.queue, Group: q.text("group"), Receipts: q.receipts(), Forward: true, Reason: q.text("reason"),
	})
	return answerSettle(w, resp, failed)
}

func extend(ctx context.Context, c *call, w http.ResponseWriter) *failure {
	q := &c.query
	lease := q.millis("lease")
	if lease == nil {
		q.refuse("lease: say how long from now, such as lease=30s")
	}
	resp, failed := invoke(ctx, c, c.Groups.Extend, &tierqv1.ExtendRequest{
		Queue: c.queue, Group: q.text("group"), Receipts: q.receipts(), Forward: true, LeaseMs: orZero(lease),
	})
	return answerSettle(w, resp, failed)
}

type settledAll struct {
	Results []result `json:"results"`
}

// result is the outcome of one receipt.
type result struct {
	Done    bool     `json:"done"`
	Already bool     `json:"already,omitempty"`
	Error   *problem `json:"error,omitempty"`
}

// answerSettle fails if any receipt failed. The failure is that of the receipt that most needs a repeat.
func answerSettle(w http.ResponseWriter, resp *tierqv1.SettleResponse, failed *failure) *failure {
	if failed != nil {
		return failed
	}
	results, done := make([]result, len(resp.GetResults())), 0
	for i, r := range resp.GetResults() {
		if r.GetCode() == 0 {
			results[i] = result{Done: true, Already: r.GetAlready()}
			done++
			continue
		}
		f := failureOf(refusalOf(r.GetCode(), r.GetText(), r.GetEffect() == tierqv1.Effect_EFFECT_MAYBE))
		results[i].Error = new(f.problem)
		if failed == nil || f.urgency() > failed.urgency() {
			failed = f
		}
	}
	if failed == nil {
		writeJSON(w, http.StatusOK, settledAll{results})
		return nil
	}
	if failed.Results = results; len(results) > 1 {
		failed.Text = fmt.Sprintf("%d of %d receipts failed, see results: %s",
			len(results)-done, len(results), failed.Text)
	}
	if done > 0 && failed.Effect == effectNone {
		failed.Effect = effectSome
	}
	return failed
}

func (f *failure) urgency() int {
	switch {
	case f.Effect == effectMaybe:
		return 2
	case f.status == http.StatusServiceUnavailable || f.status == http.StatusTooManyRequests:
		return 1
	}
	return 0
}
