package route

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/faketime"
	"github.com/tierq/tierq/node/internal/apierror"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/code"
)

func TestReceiveWithoutAHomeIsRefused(t *testing.T) {
	const s = time.Second
	for name, c := range map[string]struct {
		wait, lostAt, lostFor, ends time.Duration
		refused                     bool
	}{
		"a failover within the wait": {wait: 20 * s, lostAt: 5 * s, lostFor: 3 * s, ends: 20 * s},
		"a home moves at the end":    {wait: 5500 * time.Millisecond, lostAt: 5 * s, lostFor: s, ends: 5 * s},
		"a home is lost at the end":  {wait: 7 * s, lostAt: 5 * s, lostFor: time.Hour, ends: 7 * s, refused: true},
		"this host is cut off":       {wait: 20 * s, lostAt: 5 * s, lostFor: time.Hour, ends: 9 * s, refused: true},
	} {
		t.Run(name, func(t *testing.T) {
			faketime.Test(t, func(t *testing.T) {
				began := time.Now()
				local := func(_ context.Context, m *tierqv1.ReceiveRequest) (*tierqv1.ReceiveResponse, error) {
					lost := func() bool { d := time.Since(began) - c.lostAt; return d >= 0 && d < c.lostFor }
					if !lost() {
						<-time.After(time.Duration(m.GetWaitMs()) * time.Millisecond)
					}
					if lost() {
						return nil, code.New(code.NoLeader, "")
					}
					return &tierqv1.ReceiveResponse{}, nil
				}
				_, err := Gather(t.Context(), &Router{Self: func() uint64 { return 1 }},
					&tierqv1.ReceiveRequest{MaxMessages: 1, MaxBytes: 1, WaitMs: new(uint32(c.wait.Milliseconds()))},
					Homes{
						LookUp: func() ([]uint64, error) { return []uint64{1}, nil }, Local: local,
						GiveBack: func([]*tierqv1.Message) {},
					})
				require.InDelta(t, c.ends, time.Since(began), float64(600*time.Millisecond))
				if require.Equal(t, c.refused, err != nil, err); c.refused {
					require.Equal(t, code.NoLeader, apierror.Of(err).Code)
				}
			})
		})
	}
}
