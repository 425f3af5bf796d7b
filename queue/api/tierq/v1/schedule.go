package tierqv1

import (
	"cmp"
	"strconv"
	"strings"

	"google.golang.org/protobuf/proto"
)

// The headers that each message of a schedule gets: the schedule's name, and its time in milliseconds since 1970.
const (
	ScheduleHeader  = "tierq-schedule"
	ScheduledHeader = "tierq-scheduled-unix-ms"
)

// Canonical returns a copy of a specification as hosts answer with it, so that equal specifications compare equal.
// x may be nil.
func (x *ScheduleSpec) Canonical() *ScheduleSpec {
	c := &ScheduleSpec{}
	proto.Merge(c, x)
	c.Cron, c.Zone = strings.Join(strings.Fields(c.Cron), " "), cmp.Or(c.Zone, "UTC")
	if len(c.Body) == 0 && c.BodyText != "" {
		c.Body, c.BodyText = []byte(c.BodyText), ""
	}
	return c
}

// MessageAt returns the message that the schedule publishes for a time.
func (x *Schedule) MessageAt(unixMs uint64) *OutMessage {
	spec := x.GetSpec().Canonical()
	return &OutMessage{
		Key: []byte(x.GetName()), Body: spec.Body, Priority: spec.Priority, TtlMs: spec.TtlMs,
		Headers: append(spec.Headers, &Header{Name: ScheduleHeader, Value: []byte(x.GetName())},
			&Header{Name: ScheduledHeader, Value: strconv.AppendUint(nil, unixMs, 10)}),
	}
}
