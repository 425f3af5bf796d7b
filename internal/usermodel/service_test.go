package usermodel

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	pb "github.com/tierq/tierq/queue/api/tierq/v1"
)

func TestTheServiceFindsBreaches(t *testing.T) {
	start := time.Unix(1<<30, 0)
	first, now := request{from: start, to: start}, between(start, start)
	moved := request{from: start, to: start, epoch: 1}
	hourly := &pb.Rate{Count: 1, PeriodMs: ms(time.Hour), Burst: 2}
	for _, limits := range []*pb.Limits{{Rate: hourly}, {RatePerKey: hourly}, {MaxInFlightPerKey: 2}} {
		v := newService(limits)
		for range 2 {
			require.True(t, v.welcomes("a", now))
			require.NoError(t, v.begin("a", first))
		}
		require.False(t, v.welcomes("a", now))
		require.Equal(t, limits.Rate == nil, v.welcomes("b", now))
		require.Equal(t, limits.MaxInFlightPerKey == 0, v.welcomes("a", now.add(61*time.Minute)))
		require.Error(t, v.begin("a", moved), "a new home is no excuse: %v", limits)
	}

	short := &pb.Rate{Count: 1, PeriodMs: 1000, Burst: 1}
	require.NoError(t, checkRate(short, []request{first, moved}))
	require.Error(t, checkRate(short, []request{first, moved, moved}))

	for _, scope := range []string{wholeGroup, "a"} {
		v := newService(nil)
		hold := &pb.Hold{Key: []byte(scope), UntilUnixMs: uint64(start.Add(time.Hour).UnixMilli())}
		require.Error(t, v.checkHolds([]*pb.Hold{hold}, now))
		v.holds[scope] = now.add(time.Hour)
		require.NoError(t, v.checkHolds([]*pb.Hold{hold}, now))
		require.Error(t, v.checkHolds([]*pb.Hold{hold, hold}, now))
		require.Error(t, v.checkHolds(nil, now))
		require.Error(t, v.begin("a", moved))
	}
}
