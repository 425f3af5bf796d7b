package jobs

import (
	"context"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/queue/code"
)

// Schedule has the fleet enqueue a job at each time of spec, as [client.Client.EnsureSchedule] does. The payload is the
// job's body, so spec has none. OnEnqueue is not called, and a handler finds its time in [client.Delivery.Scheduled].
func (k Kind[T]) Schedule(ctx context.Context, q Queue, name string, payload T, spec client.ScheduleSpec) error {
	if q.Client == nil || q.Name == "" {
		return code.New(code.InvalidArgument, "a jobs.Queue needs both Client and Name")
	}
	if len(spec.Body) > 0 {
		return code.New(code.InvalidArgument, "the payload is the job's body: leave ScheduleSpec.Body out")
	}
	m, err := k.Message(payload, Options{Headers: spec.Headers})
	if err != nil {
		return err
	}
	spec.Body, spec.Headers = m.Body, m.Headers
	return q.Client.EnsureSchedule(ctx, q.Name, name, spec)
}

// Filter returns the [client.GroupSpec.Filter] of a group that takes only jobs of some kinds. A queue removes a job
// that no group takes, so add a kind to the filter before the first such job is enqueued.
func Filter(kind string, more ...string) []string {
	term := &tierqv1.FilterTerm{Header: KindHeader, Values: append([]string{kind}, more...)}
	return (&tierqv1.Filter{Clauses: []*tierqv1.FilterClause{{Terms: []*tierqv1.FilterTerm{term}}}}).Lines()
}
