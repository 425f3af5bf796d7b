package api

import (
	"time"

	"github.com/tierq/tierq/queue"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/code"
)

// whenDue reads when message i of a publish is due: at a time, or after a delay.
func whenDue(p *Publish, i int, in *tierqv1.OutMessage) error {
	switch due := in.GetDueUnixMs(); {
	case due == 0:
		return durationMs(&p.Delays, len(p.Publish.Messages), i, "delay_ms", in.GetDelayMs())
	case in.GetDelayMs() != 0 && !in.GetDelayIsFallback():
		return code.New(code.InvalidArgument, "messages[%d]: delay_ms and due_unix_ms exclude each other: set one", i)
	case due > uint64(queue.MaxStamp):
		return code.New(code.InvalidArgument,
			"messages[%d].due_unix_ms: %d is after the year 10000: count milliseconds since 1970", i, due)
	default:
		p.Publish.Messages[i].VisibleAt = queue.Stamp(due)
		return nil
	}
}

// addFallbacks gives each message with a due time the delay that is left. The leader may be a host of the first
// release, which would ignore the time and deliver at once. The delay begins later there, so it cannot end early.
func (s *Server) addFallbacks(m *tierqv1.PublishRequest) error {
	var now queue.Stamp
	for _, one := range m.GetMessages() {
		if one.GetDueUnixMs() == 0 || s.router.Peer == nil {
			continue
		}
		if now == 0 {
			var err error
			if now, err = s.now(); err != nil {
				return err
			}
		}
		one.DelayMs, one.DelayIsFallback = one.DueUnixMs-min(one.DueUnixMs, uint64(now)), true
	}
	return nil
}

func systemTime() (queue.Stamp, error) { return queue.Stamp(time.Now().UnixMilli()), nil }
