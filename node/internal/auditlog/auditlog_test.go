package auditlog

import (
	"context"
	"encoding/json"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"
	"go.uber.org/zap"

	"github.com/tierq/tierq/host/event"
	"github.com/tierq/tierq/internal/faketime"
	"github.com/tierq/tierq/node/api"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/code"
)

// fixture is a Recorder with a partition that stores each seq once.
type fixture struct {
	*testing.T
	*Recorder
	metrics *prometheus.Registry
	events  *event.Ring

	mu      sync.Mutex
	fault   *code.Error
	seqs    map[uint64]bool
	records []api.TrailRecord
}

func withRecorder(t *testing.T, required bool, test func(*fixture)) {
	faketime.Test(t, func(t *testing.T) {
		f := &fixture{T: t, metrics: prometheus.NewRegistry(), events: event.NewRing(5000), seqs: map[uint64]bool{}}
		f.Recorder = New(Options{
			Tenant: "ops", Queue: "trail", Required: required,
			Logger: f.events.Watch(zap.NewNop()), Registerer: f.metrics,
		})
		defer f.Start(f.publish)()
		test(f)
	})
}

func (f *fixture) publish(_ context.Context, m *tierqv1.PublishRequest) (*tierqv1.PublishResponse, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, one := range m.Messages {
		if !f.seqs[one.Seq] && (f.fault == nil || f.fault.Effect == code.EffectMaybe) {
			var r api.TrailRecord
			require.NoError(f, json.Unmarshal(one.Body, &r))
			f.seqs[one.Seq], f.records = true, append(f.records, r)
		}
	}
	if f.fault != nil {
		return nil, f.fault
	}
	return &tierqv1.PublishResponse{Results: make([]*tierqv1.PublishResult, len(m.Messages))}, nil
}

func (f *fixture) fail(with *code.Error) {
	synctest.Wait()
	f.mu.Lock()
	defer f.mu.Unlock()
	f.fault = with
}

// mended returns the records once the queue has taken all.
func (f *fixture) mended() []api.TrailRecord {
	f.fail(nil)
	<-time.After(longestPause)
	synctest.Wait()
	require.Zero(f, f.metric("tierq_trail_wait_seconds"))
	return f.records
}

func (f *fixture) metric(name string) (value float64) {
	families, err := f.metrics.Gather()
	require.NoError(f, err)
	for _, family := range families {
		if m := family.Metric[0]; family.GetName() == name {
			return m.GetCounter().GetValue() + m.GetGauge().GetValue()
		}
	}
	return -1
}

func (f *fixture) logged(name string) []event.Event {
	events, _ := f.events.Since(0, 5000, func(e *event.Event) bool { return e.Name == name })
	return events
}

func (f *fixture) as(who api.Identity) context.Context {
	ctx := api.WithRights(f.Context(), api.Rights{Identity: who})
	return api.WithSubject(ctx, api.Subject{Tenant: "default", Act: true})
}

func (f *fixture) act(who api.Identity) error {
	end, err := f.Begin(f.as(who), "PurgeQueue", "q", nil)
	if err == nil {
		end(api.OutcomeOf(nil))
	}
	return err
}

var admin = api.Identity{TokenID: 7}

func TestActsGoOnWithoutTheQueue(t *testing.T) {
	withRecorder(t, false, func(f *fixture) {
		f.fail(code.New(code.UnknownQueue, ""))
		began := time.Now()
		for range 600 {
			require.NoError(f, f.act(admin))
		}
		require.Equal(f, patience, time.Since(began), "only the first act waits")
		<-time.After(time.Minute)
		require.EqualValues(f, 61, f.metric("tierq_trail_wait_seconds"))
		require.Len(f, f.mended(), maxWaiting)
		require.EqualValues(f, 200, f.metric("tierq_trail_lost_total"))
		require.Len(f, f.logged("admin-call"), 1200)
		require.Equal(f, "default/q by token 7 OK", f.logged("admin-call")[1].Details["record"])
		require.Len(f, f.logged("trail-stalled"), 2, "the cause, and the loss")
		require.Len(f, f.logged("trail-resumed"), 1)
	})
}

func TestRequiredRefusesActsButNotTheRepair(t *testing.T) {
	withRecorder(t, true, func(f *fixture) {
		f.fail(code.Maybe(code.QuorumLost, nil, ""))
		for range 2 * maxWaiting {
			require.Equal(f, notStored(), f.act(admin))
		}
		require.NoError(f, f.act(api.Identity{OperatorFile: true}))
		records := f.mended()
		require.Equal(f, []string{"intent", "outcome", "UNAVAILABLE", "none", records[0].ID},
			[]string{records[0].Kind, records[1].Kind, records[1].Code, records[1].Effect, records[1].ID})
		require.True(f, records[len(records)-2].Caller.OperatorFile, "refused acts have left room")

		f.fail(code.New(code.TooLarge, ""))
		require.Equal(f, notStored(), f.act(admin))
		require.Len(f, f.mended(), len(records), "a record that never fits holds up no other")
		require.NoError(f, f.act(admin))
	})
}

func TestRefusalsAreCounted(t *testing.T) {
	withRecorder(t, false, func(f *fixture) {
		for range 100 {
			f.Refused(f.Context(), "Publish", "", code.AuthFailed)
		}
		f.Refused(f.as(admin), "Publish", "q", code.NotPermitted)
		<-time.After(refusalEvery)
		records := f.mended()
		require.Len(f, records, 12)
		require.Equal(f, admin, records[10].Caller)
		require.EqualValues(f, 89, records[11].Skipped, "the last refusal stands for the others")
	})
}

func TestProbesDisplaceNoRefusedAct(t *testing.T) {
	withRecorder(t, false, func(f *fixture) {
		f.fail(code.New(code.UnknownQueue, ""))
		probe := func(who api.Identity) {
			f.Refused(api.WithSubject(f.as(who), api.Subject{}), "ListHosts", "", code.NotPermitted)
		}
		for range 100 {
			probe(admin)
			probe(api.Identity{})
			f.Refused(f.as(api.Identity{TokenID: 1}), "CreateQueue", "q", code.NotPermitted)
		}
		f.Refused(f.as(api.Identity{}), "DeleteQueue", "", code.AuthFailed)
		for id := range uint64(3 * maxBudgets) {
			probe(api.Identity{TokenID: 100 + id})
		}
		f.Refused(f.as(admin), "DeleteQueue", "q", code.NotPermitted)
		require.LessOrEqual(f, len(f.refusals.budgets), maxBudgets+2)
		var callers []api.Identity
		for _, r := range f.mended() {
			if r.Call == "DeleteQueue" {
				callers = append(callers, r.Caller)
			}
		}
		require.Equal(f, []api.Identity{{}, admin}, callers)
	})
}

func TestPaddingHidesNoField(t *testing.T) {
	require.JSONEq(t, `{"all":true,"labels":"(too large)"}`,
		string(encodeFields(map[string]any{"all": true, "labels": strings.Repeat("x", maxFieldsBytes)})))
}
