package client

import (
	"cmp"
	"context"
	"strconv"
	"time"

	"connectrpc.com/connect"
	"go.uber.org/zap"

	"github.com/tierq/tierq/internal/ensure"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/code"
)

// Missed says which times of a schedule fire that lie more than a minute back, as after an outage or a restore.
type Missed = tierqv1.Missed

// The policies for missed times. MissedAll fires the newest 1,000, in order.
const (
	MissedLatest = tierqv1.Missed_MISSED_LATEST
	MissedAll    = tierqv1.Missed_MISSED_ALL
	MissedNone   = tierqv1.Missed_MISSED_NONE
)

// ScheduleSpec says when a schedule fires, and what it publishes. The message's key is the schedule's name.
type ScheduleSpec struct {
	// Cron is five fields, such as "30 2 * * mon-fri", or a word such as "@daily". Every takes its place: whole
	// seconds, counted from 1970.
	Cron  string
	Every time.Duration
	// Zone is a name of the time zone database, such as "Europe/Berlin". It defaults to UTC.
	Zone   string
	Missed Missed
	// SkipIfPending skips a time while an earlier message of the schedule is not finished.
	SkipIfPending bool

	// These are as in Message. Body and Headers have at most 8 KiB together.
	Body     []byte
	Headers  []Header
	Priority uint8
	TTL      time.Duration
}

// EnsureSchedule makes a schedule of a queue, or replaces it with spec. Call it at every start, from any number of
// instances at once. If nothing differs it only reads, and the role consume is enough; a change needs admin. A
// schedule that exists keeps a pause. After any error the call may be repeated.
func (c *Client) EnsureSchedule(ctx context.Context, queue, name string, spec ScheduleSpec) error {
	var u units
	want := &tierqv1.ScheduleSpec{
		Cron: spec.Cron, EveryMs: u.millis("Every", spec.Every), Zone: spec.Zone, Missed: spec.Missed,
		SkipIfPending: spec.SkipIfPending, Body: spec.Body, Headers: wireHeaders(spec.Headers),
		Priority: uint32(spec.Priority), TtlMs: u.millis("TTL", spec.TTL),
	}
	message := Message{Headers: spec.Headers}
	if e := cmp.Or(u.err, checkText("a name", queue, name, spec.Cron, spec.Zone), message.check()); e != nil {
		return e
	}
	warn := c.warnOf(zap.String("queue", queue), zap.String("schedule", name))
	return ensure.Schedule(ctx, ensuring{c}, queue, name, want, warn)
}

// callSchedules is call, and explains the refusal of a host that is older than schedules.
func callSchedules[Req, Res any](ctx context.Context, c *Client, h how, f stub[Req, Res], req *Req) (*Res, error) {
	res, err := call(ctx, c, h, f, req)
	return res, orOlderHost(err, "schedules")
}

// orOlderHost explains the refusal of a host that does not know a call. what names the feature.
func orOlderHost(err error, what string) error {
	if e := code.Of(err); e != nil && e.Code == code.Malformed && connect.CodeOf(e.Cause) == connect.CodeUnimplemented {
		e.Text += ". A host of an older version has no " + what + ": finish the upgrade of the fleet"
	}
	return err
}

// PutSchedule makes a schedule, or replaces it. A new schedule, expression, interval or zone counts from now.
func (c *Client) PutSchedule(ctx context.Context,
	req *tierqv1.PutScheduleRequest) (*tierqv1.PutScheduleResponse, error) {
	stub := func(a *apis) method[tierqv1.PutScheduleRequest, tierqv1.PutScheduleResponse] {
		return a.schedule().PutSchedule
	}
	return callSchedules(ctx, c, write(true), stub, req)
}

func listSchedules(a *apis) method[tierqv1.ListSchedulesRequest, tierqv1.ListSchedulesResponse] {
	return a.schedule().ListSchedules
}

// ListSchedules returns all schedules of a queue, by name.
func (c *Client) ListSchedules(ctx context.Context, queue string) (all []*tierqv1.Schedule, _ error) {
	for after := ""; ; {
		req := &tierqv1.ListSchedulesRequest{Queue: queue, After: after}
		page, err := callSchedules(ctx, c, read(route{}), listSchedules, req)
		if err != nil {
			return nil, err
		}
		if all, after = append(all, page.Schedules...), page.NextAfter; after == "" {
			return all, nil
		}
	}
}

// LookUpSchedule returns one schedule, or nil if the queue has none of that name.
func (c *Client) LookUpSchedule(ctx context.Context, queue, name string) (*tierqv1.Schedule, error) {
	if name == "" {
		return nil, code.New(code.InvalidName, "the schedule's name is empty")
	}
	req := &tierqv1.ListSchedulesRequest{Queue: queue, Name: name}
	page, err := callSchedules(ctx, c, read(route{}), listSchedules, req)
	switch {
	case code.Is(err, code.UnknownSchedule):
		return nil, nil
	case err != nil || len(page.Schedules) == 0:
		return nil, err
	}
	return page.Schedules[0], nil
}

// DeleteSchedule removes a schedule. Nothing fires after the answer, and the stored messages stay.
func (c *Client) DeleteSchedule(ctx context.Context, queue, name string) error {
	stub := func(a *apis) method[tierqv1.DeleteScheduleRequest, tierqv1.DeleteScheduleResponse] {
		return a.schedule().DeleteSchedule
	}
	_, err := callSchedules(ctx, c, write(true), stub, &tierqv1.DeleteScheduleRequest{Queue: queue, Name: name})
	if e := code.Of(err); e != nil && e.Code == code.UnknownSchedule && e.Effect == code.EffectMaybe {
		return nil // An earlier try has deleted it.
	}
	return err
}

// PauseSchedule stops a schedule. The times of a pause never fire.
func (c *Client) PauseSchedule(ctx context.Context, queue, name string) (*tierqv1.Schedule, error) {
	stub := func(a *apis) method[tierqv1.PauseScheduleRequest, tierqv1.PauseScheduleResponse] {
		return a.schedule().PauseSchedule
	}
	res, err := callSchedules(ctx, c, write(true), stub, &tierqv1.PauseScheduleRequest{Queue: queue, Name: name})
	return res.GetSchedule(), err
}

// ResumeSchedule lets a paused schedule count from now.
func (c *Client) ResumeSchedule(ctx context.Context, queue, name string) (*tierqv1.Schedule, error) {
	stub := func(a *apis) method[tierqv1.ResumeScheduleRequest, tierqv1.ResumeScheduleResponse] {
		return a.schedule().ResumeSchedule
	}
	res, err := callSchedules(ctx, c, write(true), stub, &tierqv1.ResumeScheduleRequest{Queue: queue, Name: name})
	return res.GetSchedule(), err
}

// RunSchedule publishes a schedule's message once, now. SkipIfPending waits for that message too.
func (c *Client) RunSchedule(ctx context.Context, queue, name string) (*tierqv1.RunScheduleResponse, error) {
	stub := func(a *apis) method[tierqv1.RunScheduleRequest, tierqv1.RunScheduleResponse] {
		return a.schedule().RunSchedule
	}
	req := &tierqv1.RunScheduleRequest{Queue: queue, Name: name}
	orOperation(&req.OperationId)
	return callSchedules(ctx, c, write(true), stub, req)
}

// Scheduled returns the time for which a schedule has published the message, or the zero time for any other message.
func (d *Delivery) Scheduled() time.Time {
	ms, err := strconv.ParseInt(d.Header(tierqv1.ScheduledHeader), 10, 64)
	if err != nil {
		return time.Time{}
	}
	return time.UnixMilli(ms)
}
