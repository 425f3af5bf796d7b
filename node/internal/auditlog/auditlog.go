// Package auditlog writes the audit log. It records each admin operation that one host receives, both as a line in the
// host's log and as messages in an ordinary queue. docs/operate/security.md has the rules that operators see.
package auditlog

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/google/uuid"
	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/zap"

	"github.com/tierq/tierq/host/event"
	"github.com/tierq/tierq/node/api"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/code"
)

// Event marks the records among a host's events.
var Event = event.Is("admin-call")

const (
	// patience is how long an act waits for its intent. requiredPatience also outlasts a change of leader.
	patience         = time.Second
	requiredPatience = 3 * time.Second
	// maxFieldsBytes bounds the request in a record, and maxNameBytes the name of a tenant or queue.
	maxFieldsBytes = 16 << 10
	maxNameBytes   = 255
)

// Options configure a Recorder.
type Options struct {
	Host uint64
	// Tenant and Queue name the trail. Without a queue the records only go to the log.
	Tenant, Queue string
	// Required refuses an act whose intent is not stored, unless the token of the host's file asks for the act.
	Required bool
	// Create makes the queue if it is missing, and may be nil. It is called when a record finds no queue, and at the
	// start, once AwaitFleet has returned nil. Set both or neither.
	Create, AwaitFleet func(context.Context) error

	Logger     *zap.Logger
	Registerer prometheus.Registerer
}

// Recorder implements api.Trail. It is safe for concurrent use.
type Recorder struct {
	o        Options
	writer   *writer // nil without a queue
	refusals refusals
}

// New returns a Recorder whose records wait until Start.
func New(o Options) *Recorder {
	r := &Recorder{o: o}
	r.refusals.write, r.refusals.budgets = r.writeRefusal, map[budgetKey]*budget{}
	if o.Queue != "" {
		r.writer = newWriter(o)
	}
	return r
}

// Start publishes records until stop, which waits a second for the last records.
func (r *Recorder) Start(publish Publish) (stop func()) {
	if r.writer == nil {
		return r.refusals.flush
	}
	stopWriter := r.writer.start(publish)
	return func() {
		r.refusals.flush()
		stopWriter()
	}
}

// Stalled says why records have waited for a while, or returns "".
func (r *Recorder) Stalled() string {
	if r.writer == nil {
		return ""
	}
	waiting, since, cause := r.writer.backlog()
	if waiting == 0 || time.Since(since) < requiredPatience {
		return ""
	}
	text := fmt.Sprintf("%d records for %s/%s have waited since %s", waiting, r.o.Tenant, r.o.Queue,
		since.UTC().Format(time.RFC3339))
	if r.o.Required {
		text += ", and admin operations are refused"
	}
	if cause != nil {
		text += fmt.Sprintf(": %.300v", cause)
	}
	return text
}

// Begin implements api.Trail.
//
// While a record is overdue, further operations do not wait. If Required refuses them, they add no intent.
func (r *Recorder) Begin(ctx context.Context, call, queue string, request map[string]any) (func(api.Outcome), error) {
	record := r.newRecord(ctx, api.TrailIntent, call, queue)
	record.Request = encodeFields(request)
	end := func(o api.Outcome) {
		record.Kind, record.Time, record.Result = api.TrailOutcome, time.Now().UTC(), encodeFields(o.Result)
		record.Code, record.Effect = o.Code, cmp.Or(effects[o.Effect], effects[code.EffectMaybe])
		r.write(record, maxWaiting)
	}
	if !r.o.Required || record.Caller.OperatorFile {
		if intent := r.write(record, maxWaiting); intent != nil && r.writer.overdue() == nil {
			wait, cancel := context.WithTimeout(ctx, patience)
			defer cancel()
			intent.await(wait)
		}
		return end, nil
	}
	wait, cancel := context.WithTimeout(ctx, requiredPatience)
	defer cancel()
	// The repeats of refused acts must not take the room of the acts that mend the trail.
	if old := r.writer.overdue(); old != nil && !old.await(wait) {
		r.Refused(ctx, call, queue, code.Unavailable)
		return nil, notStored()
	}
	if !r.write(record, maxWaiting).await(wait) {
		end(api.OutcomeOf(notStored()))
		return nil, notStored()
	}
	return end, nil
}

var effects = map[code.Effect]string{code.EffectNone: "none", code.EffectMaybe: "maybe", code.EffectDone: "done"}

func notStored() error {
	e := code.New(code.Unavailable, "the audit log cannot be written, and trail.required is set: repeat after a "+
		"pause; the event trail-stalled has the cause, and the token of auth.operator_token_file still works")
	e.RetryAfterMs = 500
	return e
}

// Refused implements api.Trail.
func (r *Recorder) Refused(ctx context.Context, call, queue string, c code.Code) {
	record := r.newRecord(ctx, api.TrailRefusal, call, queue)
	record.Code, record.Effect = c.String(), effects[code.EffectNone]
	r.refusals.add(record, api.SubjectOf(ctx).Act)
}

// writeRefusal leaves room for the acts that mend a stalled trail. Other refusals also leave room for refused acts.
//
// Denied admin operations may fill half of the buffer of waiting records, and other denied calls a quarter.
func (r *Recorder) writeRefusal(record api.TrailRecord, act bool) {
	if act {
		r.write(record, maxWaiting/2)
	} else {
		r.write(record, maxWaiting/4)
	}
}

func (r *Recorder) newRecord(ctx context.Context, kind, call, queue string) api.TrailRecord {
	rights := api.RightsOf(ctx)
	return api.TrailRecord{
		ID: uuid.NewString(), Kind: kind, Time: time.Now().UTC(), Host: r.o.Host, Remote: rights.Remote,
		Caller: rights.Identity, Call: call,
		Tenant: clip(api.SubjectOf(ctx).Tenant), Queue: clip(queue),
	}
}

func clip(name string) string { return name[:min(len(name), maxNameBytes)] }

// kindWords say in a log line or an event what a record of each kind means.
var kindWords = map[string]string{api.TrailIntent: "started", api.TrailOutcome: "ended", api.TrailRefusal: "denied"}

// write logs a record, and queues the record unless room records wait. It returns nil if there is no queue.
func (r *Recorder) write(record api.TrailRecord, room int) *entry {
	body, err := json.Marshal(record)
	if err != nil {
		panic("BUG: a record of the trail is no JSON: " + err.Error())
	}
	r.o.Logger.Info(record.Call+" "+kindWords[record.Kind], Event, zap.Reflect("record", logged(record)))
	if r.writer == nil {
		return nil
	}
	m := &tierqv1.OutMessage{Body: body}
	for _, h := range [][2]string{
		{"kind", record.Kind}, {"call", record.Call}, {"tenant", record.Tenant}, {"queue", record.Queue},
	} {
		if h[1] != "" {
			m.Headers = append(m.Headers, &tierqv1.Header{Name: h[0], Value: []byte(h[1])})
		}
	}
	return r.writer.add(m, room)
}

// logged is the whole record in the log, and a few words in the table of events.
type logged api.TrailRecord

func (r logged) String() string {
	who := cmp.Or(r.Caller.Subject, r.Caller.TokenName)
	switch {
	case r.Caller.OperatorFile:
		who = "operator_file"
	case who == "" && r.Caller.TokenID != 0:
		who = fmt.Sprint("token ", r.Caller.TokenID)
	}
	where := strings.TrimSuffix(r.Tenant+"/"+r.Queue, "/")
	return strings.TrimSpace(fmt.Sprintf("%.100s by %.80s %s", where, cmp.Or(who, r.Remote), r.Code))
}

// encodeFields leaves the largest fields out until the rest fits, so that padding cannot hide the other fields.
func encodeFields(fields map[string]any) json.RawMessage {
	if len(fields) == 0 {
		return nil
	}
	encoded := map[string]json.RawMessage{}
	for name, value := range fields {
		encoded[name], _ = json.Marshal(value) // A value that JSON lacks becomes null.
	}
	out, _ := json.Marshal(encoded)
	largestFirst := func(a, b string) int { return len(encoded[b]) - len(encoded[a]) }
	for _, name := range slices.SortedFunc(maps.Keys(encoded), largestFirst) {
		if len(out) <= maxFieldsBytes {
			break
		}
		encoded[name] = json.RawMessage(`"(too large)"`)
		out, _ = json.Marshal(encoded)
	}
	return out
}
