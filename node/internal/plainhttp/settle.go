package plainhttp

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"strings"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/tierq/tierq/internal/jsonfault"
	"github.com/tierq/tierq/node/internal/admission"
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

var receiptsBody = &admission.Procedure{Raw: &admission.Raw{Measure: measureReceipts, Decode: decodeReceipts}}

// failureBody is receiptsBody with the further field "detail", whose text is too long for a URL.
var failureBody = &admission.Procedure{Raw: &admission.Raw{Measure: measureFailure, Decode: decodeFailure}}

var detailField = []byte(`"detail"`)

func measureFailure(data []byte) (int, error) {
	if !bytes.Contains(data, detailField) || len(data) > maxReceiptsBytes {
		return measureReceipts(data)
	}
	return 3*len(data) + min(bytes.Count(data, []byte{','})+1, maxReceipts)*receiptCost, nil
}

// decodeFailure takes the detail out of a body, and leaves the rest to decodeReceipts, which names all other faults.
func decodeFailure(data []byte, msg proto.Message) error {
	var body struct {
		Receipts json.RawMessage `json:"receipts,omitempty"`
		Detail   *string         `json:"detail,omitempty"`
	}
	strict := json.NewDecoder(bytes.NewReader(data))
	strict.DisallowUnknownFields()
	if bytes.Contains(data, detailField) && json.Valid(data) && strict.Decode(&body) == nil {
		if m := msg.ProtoReflect(); body.Detail != nil {
			m.Set(m.Descriptor().Fields().ByName("detail"), protoreflect.ValueOfString(*body.Detail))
		}
		body.Detail = nil
		data, _ = json.Marshal(body) // It has only valid JSON.
	}
	if _, err := measureReceipts(data); err != nil {
		return err
	}
	return decodeReceipts(data, msg)
}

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
	release, _ := msg.(*tierqv1.ReleaseRequest)
	switch receipts := body["receipts"]; {
	case len(receipts) > 0 && list.Len() > 0:
		return code.New(code.InvalidArgument, "receipt: the body has receipts too: use the parameter or the body")
	case len(receipts) == 0 && list.Len() == 0 && release.GetLeaving() == "":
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

// acrossHomes is on unless the caller turns it off.
func (q *query) acrossHomes() bool {
	return q.values.Get("across_homes") == "" || q.flag("across_homes")
}

// reason is never refused, because that would leave its message leased.
func (q *query) reason() string { return strings.ToValidUTF8(q.values.Get("reason"), "\uFFFD") }

func ack(ctx context.Context, c *call, w http.ResponseWriter) *failure {
	q := &c.query
	resp, failed := invoke(ctx, c, c.Groups.Ack, &tierqv1.AckRequest{
		Queue: c.queue, Group: q.text("group"), Receipts: q.receipts(), Forward: true, AcrossHomes: q.acrossHomes(),
		LiveLease: q.flag("live_lease"), Patient: q.flag("patient"), Late: q.flag("late"),
	})
	return answerSettle(w, resp, failed)
}

func nack(ctx context.Context, c *call, w http.ResponseWriter) *failure {
	q := &c.query
	resp, failed := invoke(ctx, c, c.Groups.Nack, &tierqv1.NackRequest{
		Queue: c.queue, Group: q.text("group"), Receipts: q.receipts(), Forward: true, AcrossHomes: q.acrossHomes(),
		DelayMs: q.millis("delay"), Reason: q.reason(), Worker: q.text("worker"),
	})
	return answerSettle(w, resp, failed)
}

func release(ctx context.Context, c *call, w http.ResponseWriter) *failure {
	q := &c.query
	resp, failed := invoke(ctx, c, c.Groups.Release, &tierqv1.ReleaseRequest{
		Queue: c.queue, Group: q.text("group"), Receipts: q.receipts(), Forward: true, AcrossHomes: q.acrossHomes(),
		DelayMs: orZero(q.millis("delay")), Hold: q.text("hold"), Leaving: q.text("leaving"),
		Partition: q.partition(), Unsent: q.flag("unsent"), AtLeaseEnd: q.flag("at_lease_end"),
		Reason: q.reason(), GiveUpAfterMs: orZero(q.millis("give_up_after")), Worker: q.text("worker"),
	})
	return answerSettle(w, resp, failed)
}

func reject(ctx context.Context, c *call, w http.ResponseWriter) *failure {
	q := &c.query
	resp, failed := invoke(ctx, c, c.Groups.Reject, &tierqv1.RejectRequest{
		Queue: c.queue, Group: q.text("group"), Receipts: q.receipts(), Forward: true, AcrossHomes: q.acrossHomes(),
		Reason: q.reason(), Worker: q.text("worker"),
	})
	return answerSettle(w, resp, failed)
}

func extend(ctx context.Context, c *call, w http.ResponseWriter) *failure {
	q := &c.query
	lease := q.millis("lease")
	resp, failed := invoke(ctx, c, c.Groups.Extend, &tierqv1.ExtendRequest{
		Queue: c.queue, Group: q.text("group"), Receipts: q.receipts(), Forward: true, AcrossHomes: q.acrossHomes(),
		LeaseMs: orZero(lease), EndNow: lease != nil && *lease == 0,
	})
	if lease != nil { // The caller knows it.
		for _, r := range resp.GetResults() {
			r.LeaseMs = 0
		}
	}
	return answerSettle(w, resp, failed)
}

type settledAll struct {
	Results []result `json:"results"`
}

// result is the outcome of one receipt.
type result struct {
	Done      bool     `json:"done"`
	Already   bool     `json:"already,omitempty"`
	Error     *problem `json:"error,omitempty"`
	Warning   string   `json:"warning,omitempty"`
	NotBefore string   `json:"not_before,omitempty"`
	LeaseMs   uint32   `json:"lease_ms,omitempty"`
}

func resultOf(r *tierqv1.SettleResult) result {
	out := result{Done: r.GetCode() == 0, Already: r.GetAlready(), Warning: r.GetWarning()}
	if out.LeaseMs = uint32(r.GetLeaseMs()); r.GetNotBeforeUnixMs() != 0 {
		out.NotBefore = timeText(r.GetNotBeforeUnixMs())
	}
	return out
}

// answerSettle fails if any receipt failed. The failure is that of the receipt that most needs a repeat.
func answerSettle(w http.ResponseWriter, resp *tierqv1.SettleResponse, failed *failure) *failure {
	if failed != nil {
		return failed
	}
	results, done := make([]result, len(resp.GetResults())), 0
	for i, r := range resp.GetResults() {
		if results[i] = resultOf(r); results[i].Done {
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
