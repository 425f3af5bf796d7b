package client

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

// stoppedClock tells one time.
type stoppedClock struct {
	Clock
	now time.Time
}

func (c stoppedClock) Now() time.Time { return c.now }

func TestWhenAMessageIsDue(t *testing.T) {
	type out = tierqv1.OutMessage
	now := time.UnixMilli(1000).Add(900 * time.Microsecond)
	for name, c := range map[string]struct {
		m    Message
		want *out
	}{
		"a delay below zero": {Message{Delay: -time.Second}, &out{}},
		"before 1970":        {Message{Due: time.Unix(-5, 0)}, &out{}},
		"past by this clock": {Message{Due: time.UnixMilli(400)}, &out{DueUnixMs: 400, DelayIsFallback: true}},
		"ahead": {Message{Due: time.UnixMilli(5000)},
			&out{DueUnixMs: 5000, DelayMs: 4000, DelayIsFallback: true}},
		"rounded up": {Message{Due: time.Unix(5, 1)},
			&out{DueUnixMs: 5001, DelayMs: 4001, DelayIsFallback: true}},
	} {
		require.Nil(t, c.m.check(), name)
		var got out
		c.m.wire(&got, stoppedClock{now: now})
		require.True(t, proto.Equal(c.want, &got), "%s: %v", name, &got)
	}
	require.Contains(t, (&Message{Delay: 1, Due: now}).check().Text, "exclude each other")
	require.Contains(t, (&Message{Due: time.Unix(1_800_000_000_000, 0)}).check().Text, "check the unit")
	require.Contains(t, (&Message{TTL: -1}).check().Text, "below zero")
}
