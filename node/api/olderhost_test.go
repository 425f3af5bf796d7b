package api

import (
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"github.com/tierq/tierq/queue"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/code"
)

func TestOlderHostGetsNothingThatItWouldDrop(t *testing.T) {
	const older, upgraded, unheard = 1, 2, 3
	levels := LevelFunc(func(host uint64) (uint32, bool) {
		return map[uint64]uint32{upgraded: queue.LevelDispatch}[host], host != unheard
	})
	publish := func(size int) proto.Message {
		headers := []*tierqv1.Header{{Name: "h", Value: make([]byte, size-1)}}
		return &tierqv1.PublishRequest{Messages: []*tierqv1.OutMessage{{}, {Headers: headers}}}
	}
	for _, m := range []proto.Message{
		&tierqv1.CreateGroupRequest{Config: &tierqv1.GroupConfig{Fair: true}},
		&tierqv1.ConfigureGroupRequest{Config: &tierqv1.GroupConfig{UnlimitedAttempts: true}},
		publish(queue.MaxHeaderBytes + 1),
	} {
		require.ErrorContains(t, levels.mayAsk(older, m), "finish the upgrade")
		require.True(t, code.Is(levels.mayAsk(unheard, m), code.Unavailable))
		require.NoError(t, levels.mayAsk(upgraded, m))
	}
	for _, m := range []proto.Message{&tierqv1.CreateGroupRequest{}, publish(queue.MaxHeaderBytes),
		&tierqv1.AckRequest{}} {
		require.NoError(t, levels.mayAsk(older, m))
		require.NoError(t, levels.mayAsk(unheard, m))
	}
}

func TestTheLastDayOfAMonthIsNotForwardedToAnOlderHost(t *testing.T) {
	levels := LevelFunc(func(level uint64) (uint32, bool) { return uint32(level), true })
	put := func(cron string) proto.Message {
		return &tierqv1.PutScheduleRequest{Spec: &tierqv1.ScheduleSpec{Cron: cron}}
	}
	require.ErrorContains(t, levels.mayAsk(queue.LevelLimits, put("0 0 L * *")), "with L need format level 8")
	require.NoError(t, levels.mayAsk(queue.LevelKeep, put("0 0 L * *")))
	require.NoError(t, levels.mayAsk(queue.LevelLimits, put("0 0 1 jul *")))
}

func TestAnExtendWithoutALengthIsNotForwardedToAnOlderHost(t *testing.T) {
	levels := LevelFunc(func(level uint64) (uint32, bool) { return uint32(level), true })
	require.ErrorContains(t, levels.mayAsk(queue.LevelLimits, &tierqv1.ExtendRequest{}), "without a length")
	require.NoError(t, levels.mayAsk(queue.LevelKeep, &tierqv1.ExtendRequest{}))
	require.NoError(t, levels.mayAsk(queue.LevelLimits, &tierqv1.ExtendRequest{EndNow: true}))
}

func TestAnExpressionIsNotForwardedToAHostThatReadsItDifferently(t *testing.T) {
	levels := LevelFunc(func(level uint64) (uint32, bool) { return uint32(level), true })
	put := &tierqv1.PutScheduleRequest{Spec: &tierqv1.ScheduleSpec{Cron: "0 0 */2 * mon"}}
	require.ErrorContains(t, levels.mayAsk(queue.LevelLimits, put), "reads differently need format level 8")
	require.NoError(t, levels.mayAsk(queue.LevelKeep, put))
}
