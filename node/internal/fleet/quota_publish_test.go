package fleet

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/internal/faketime"
)

// TestKeepTenants: nothing is remembered of tenants that are no more.
func TestKeepTenants(t *testing.T) {
	a := newPublishQuotas()
	for _, name := range []string{catalog.DefaultTenant, "gone"} {
		a.limiter(name, 10)
		a.bytes[name] = new(byteQuota)
	}
	a.keepTenants(catalog.NewState().Seal())
	require.Len(t, a.rates, 1)
	require.Len(t, a.bytes, 1)
	require.Contains(t, a.bytes, catalog.DefaultTenant)
}

func TestByteQuota(t *testing.T) { faketime.Test(t, testByteQuota) }

func testByteQuota(t *testing.T) {
	q, now, stored, sums := newByteQuota(), time.Now(), uint64(0), 0
	look := func(limit uint64) bool {
		over, _ := q.look(limit, now, func() uint64 { sums++; return stored }, func() uint64 { return stored })
		return over
	}
	require.False(t, look(1000))
	stored = 1000
	require.False(t, look(1000), "not added up again yet")
	require.Equal(t, 1, sums)
	for _, step := range []struct {
		stored, limit uint64
		over          bool
	}{{999, 1000, false}, {1000, 1000, true}, {951, 1000, true}, {949, 1000, false}, {960, 1000, false}, {2000, 1000, true}} {
		now, stored = now.Add(quotaLook), step.stored
		require.Equal(t, step.over, look(step.limit), "%+v", step)
	}
	require.False(t, look(3000), "another quota counts at once")
	stored = 1 << 63
	now = now.Add(quotaLook)
	require.True(t, look(1<<63))
}

func TestByteQuotaRefusesOnlyForWantedBytes(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		q, now, wanted, counts := newByteQuota(), time.Now(), uint64(1), 0
		look := func() bool {
			over, _ := q.look(1000, now, func() uint64 { return 5000 }, func() uint64 { counts++; return wanted })
			return over
		}
		require.False(t, look())
		now, wanted = now.Add(quotaLook), 1000
		require.True(t, look())
		wanted = 1
		require.False(t, look(), "an ack counts at once")

		now, wanted, counts = now.Add(time.Second), 1000, 0
		for range 1000 {
			require.True(t, look())
		}
		require.Equal(t, 1+quotaRecounts, counts, "a flood of refusals is cheap")
	})
}
