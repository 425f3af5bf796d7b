package api

import (
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/tierq/tierq/queue"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/code"
)

// LevelFunc returns the highest format level that a host applies. reported is false if the host has not told it yet.
type LevelFunc func(host uint64) (level uint32, reported bool)

// mayAsk refuses to forward a call to a host that is too old for it. The first release would ignore the options of
// dispatch and answer OK, and would refuse large headers without a word of the upgrade.
func (levelOf LevelFunc) mayAsk(host uint64, m proto.Message) error {
	what := needsDispatch(m)
	if what == "" {
		return nil
	}
	switch level, reported := levelOf(host); {
	case level >= queue.LevelDispatch:
		return nil
	case reported:
		return code.New(code.LimitReached, "%s need format level %d, which host %d cannot apply: "+
			"finish the upgrade of the fleet", what, queue.LevelDispatch, host)
	}
	e := code.New(code.Unavailable, "host %d has not reported its version yet: repeat after a pause", host)
	e.RetryAfterMs = 100
	return e
}

// needsDispatch names the fields of a request that need queue.LevelDispatch; "" for none.
func needsDispatch(m proto.Message) string {
	switch m := m.(type) {
	case interface{ GetConfig() *tierqv1.GroupConfig }:
		if c := groupConfig(m.GetConfig()); c.Level() != 0 {
			return "config: key_batches, unlimited_attempts, dead_at_receive and fair"
		}
	case *tierqv1.PublishRequest:
		if slices.ContainsFunc(m.GetMessages(), hasLargeHeaders) {
			return "messages.headers: more than 64 KiB"
		}
	}
	return ""
}

func hasLargeHeaders(m *tierqv1.OutMessage) bool {
	size := 0
	for _, h := range m.GetHeaders() {
		size += len(h.GetName()) + len(h.GetValue())
	}
	return size > queue.MaxHeaderBytes
}
