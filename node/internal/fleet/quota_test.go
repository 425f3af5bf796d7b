package fleet

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/host/peer/peerv1"
	"github.com/tierq/tierq/internal/faketime"
	"github.com/tierq/tierq/queue/code"
)

func TestPublishRateHoldsForEveryBatchSize(t *testing.T) {
	for _, batch := range []int{1, 10, 100, 101, 10_000} {
		r, began, passed := &publishRate{perSecond: 100}, time.Unix(1, 0), 0
		for now := began; now.Sub(began) < 1000*time.Second; {
			wait := r.take(batch, now)
			if now = now.Add(wait); wait == 0 {
				passed += batch
			}
		}
		require.InDelta(t, 100_000, passed, float64(max(batch, 100)), "batches of %d", batch)
	}
}

func TestDefaultQuotasArePartOfTheHost(t *testing.T) {
	host := Bounds{MaxGroups: 2}.withDefaults()
	require.Equal(t, host, (&Quotas{bounds: host}).limitsOf(catalog.NewState().Seal(), catalog.DefaultTenant))
	tenant := catalog.Tenant{Limits: catalog.Limits{MaxStreams: 7}}
	require.Equal(t, Bounds{MaxLeases: 100_000, MaxStreams: 7, MaxGroups: 1}, host.of(tenant, false))
}

func TestGroupReservations(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		var a groupArbiter
		reserve := func(id uint64, tenant, key string, groups uint32) code.Code {
			r := &peerv1.ReserveGroupsRequest{Id: id, Tenant: tenant, Key: key, Groups: hostGroups{1: groups}}
			refusal := code.Of(a.reserve(t.Context(), r, func() groupRoom {
				return groupRoom{tenant: hostGroups{}, all: hostGroups{}, maxTenant: 4, maxAll: 6}
			}))
			if refusal == nil {
				return 0
			}
			return refusal.Code
		}
		require.Equal(t, code.LimitReached, reserve(1, "a", "g", 5))
		require.Zero(t, reserve(2, "a", "g", 4))
		require.Zero(t, reserve(3, "a", "g", 4), "the same group shares its room")
		require.Equal(t, code.QuotaExceeded, reserve(4, "a", "h", 1), "the tenant's room is reserved")
		require.Equal(t, code.QuotaExceeded, reserve(5, "b", "g", 3), "the host's room is reserved")
		a.release(2)
		time.AfterFunc(reservationWait/2, func() { a.release(3) })
		require.Zero(t, reserve(6, "a", "h", 4), "a creation waits for one that fails")
		<-time.After(reservationLife + time.Second)
		require.Zero(t, reserve(7, "a", "i", 4), "a forgotten reservation ends")
	})
}
