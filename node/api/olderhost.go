package api

import (
	"google.golang.org/protobuf/proto"

	"github.com/tierq/tierq/queue"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/code"
)

// LevelFunc returns the highest format level that a host applies. reported is false if the host has not told it yet.
type LevelFunc func(host uint64) (level uint32, reported bool)

// mayAsk refuses to forward a call to a host that is too old for it. That host would ignore the fields that it does not
// know and answer OK, and would refuse large headers without a word of the upgrade.
func (levelOf LevelFunc) mayAsk(host uint64, m proto.Message) error {
	need, what := levelOfCall(m)
	if need == 0 {
		return nil
	}
	switch level, reported := levelOf(host); {
	case level >= need:
		return nil
	case reported:
		return code.New(code.LimitReached, "%s need format level %d, which host %d cannot apply: "+
			"finish the upgrade of the fleet", what, need, host)
	}
	e := code.New(code.Unavailable, "host %d has not reported its version yet: repeat after a pause", host)
	e.RetryAfterMs = 100
	return e
}

// levelOfCall returns the format level that a host must know for a request, and names the fields that need it; 0 for
// none.
func levelOfCall(m proto.Message) (level uint32, what string) {
	switch m := m.(type) {
	case interface{ GetConfig() *tierqv1.GroupConfig }:
		c := groupConfig(m.GetConfig())
		return c.Level(), FieldsOfConfig(&c)
	case interface{ GetOptions() *tierqv1.QueueOptions }:
		o := queueOptions(m.GetOptions())
		return o.Level(), "options: keep_unmatched_ms and keep_unmatched_bytes"
	case *tierqv1.PublishRequest:
		for _, one := range m.GetMessages() {
			if one.GetPriority() != 0 {
				level = queue.LevelLimits
			} else if level == 0 && hasLargeHeaders(one) {
				level = queue.LevelDispatch
			}
		}
		return level, PublishFieldsOf(level)
	case *tierqv1.PutScheduleRequest:
		return LevelOfSchedule(timingOf(m.GetSpec()))
	case *tierqv1.ExtendRequest:
		if m.GetLeaseMs() == 0 && !m.GetEndNow() { // An older host would end the lease.
			return queue.LevelKeep, "lease_ms: extends without a length"
		}
	case *tierqv1.ReleaseRequest:
		if m.GetDelayMs() != 0 || m.GetHold() != "" {
			return queue.LevelLimits, "delay_ms and hold of a release"
		}
	}
	return 0, ""
}

// FieldsOfConfig names, in the plural, the fields of a group's configuration that need its format level.
func FieldsOfConfig(c *queue.GroupConfig) string {
	switch {
	case c.Filter != "":
		return "config: filters"
	case c.Level() >= queue.LevelLimits:
		return "config: limits"
	}
	return "config: key_batches, unlimited_attempts, dead_at_receive and fair"
}

// PublishFieldsOf does the same for a publish.
func PublishFieldsOf(level uint32) string {
	if level >= queue.LevelLimits {
		return "messages.priority: priorities"
	}
	return "messages.headers: more than 64 KiB"
}

func hasLargeHeaders(m *tierqv1.OutMessage) bool {
	size := 0
	for _, h := range m.GetHeaders() {
		size += len(h.GetName()) + len(h.GetValue())
	}
	return size > queue.MaxHeaderBytes
}
