package jobs

import (
	"net/http"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/queue/client"
)

func TestRetryAfterReadsBothForms(t *testing.T) {
	now := time.Date(2030, 1, 2, 3, 4, 5, 0, time.UTC)
	for value, want := range map[string]time.Duration{
		"120": 2 * time.Minute, " 1.5 ": 1500 * time.Millisecond, "0": time.Second, "1e999": client.MaxHold,
		"": DefaultRetryAfter, "soon": DefaultRetryAfter, "-3": DefaultRetryAfter, "NaN": DefaultRetryAfter,
		now.Add(time.Minute).Format(http.TimeFormat):    time.Minute,
		now.Add(-time.Minute).Format(http.TimeFormat):   time.Second,
		now.Add(48 * time.Hour).Format(http.TimeFormat): client.MaxHold,
	} {
		require.Equal(t, want, retryAfter(value, now), value)
	}
	require.Equal(t, &client.Hold{Delay: 7 * time.Second, Scope: client.ScopeKey}, RetryAfter("7", client.ScopeKey))
}
