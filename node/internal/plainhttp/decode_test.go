package plainhttp

import (
	"math"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/code"
)

var durations = map[string]uint64{
	"0": 0, "0s": 0, "500ms": 500, "0.1ms": 1, "1.1s": 1100, "30S": 30_000, "5min": 300_000, "1h30m": 5_400_000,
	"1h 30m": 5_400_000, "1.5 hours": 5_400_000, "7d": 604_800_000, "1w": 604_800_000, "9999999999999999w": maxMillis,
}

func TestDurationsAsPeopleTypeThem(t *testing.T) {
	for text, want := range durations {
		got, ok := parseMillis(text)
		require.True(t, ok, text)
		require.Equal(t, want, got, text)
	}
	for _, text := range []string{"", "5", "s", "-5s", "1h30", "1,5s", "1M", "1mo", "1e3s", "PT5S", "5s\n"} {
		_, ok := parseMillis(text)
		require.False(t, ok, text)
	}
}

// FuzzDuration compares the parser with Go's, on what both take.
func FuzzDuration(f *testing.F) {
	for text := range durations {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		ms, ok := parseMillis(text)
		require.LessOrEqual(t, ms, uint64(maxMillis))
		if d, err := time.ParseDuration(text); ok && err == nil {
			require.InDelta(t, math.Ceil(float64(d)/1e6), ms, 1)
		}
	})
}

// FuzzSettle requires a refusal, or a request that can be forwarded and that builds no more than was measured.
func FuzzSettle(f *testing.F) {
	f.Add("group=g&receipt=r", "")
	f.Add("group=%ff;", `{"receipts":["a","\ud800"]}`)
	f.Add("", `{"receipts":[`+strings.Repeat(`"",`, maxReceipts)+`""]}`)
	f.Fuzz(func(t *testing.T, rawQuery, body string) {
		q := parseQuery(rawQuery, routes["ack"].parameters)
		m := &tierqv1.AckRequest{Group: q.text("group"), Receipts: q.receipts()}
		built, err := measureReceipts([]byte(body))
		if err == nil {
			err = decodeReceipts([]byte(body), m)
		}
		if err != nil || q.refusal != nil {
			require.True(t, q.refusal != nil || code.Of(err) != nil)
			return
		}
		require.NotEmpty(t, m.Receipts)
		require.LessOrEqual(t, len(m.Receipts)*receiptCost, built)
		_, err = proto.Marshal(m)
		require.NoError(t, err)
	})
}
