package jobs_test

import (
	"math"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/queue/client/jobs"
	"github.com/tierq/tierq/queue/code"
)

// Stored jobs have this form, and programs in other languages write it.
func TestAJobIsAHeaderAndABody(t *testing.T) {
	due, shop := time.Unix(1e9, 0), client.Header{Name: "shop", Value: []byte("north")}
	m, err := welcome.Message(Mail{To: "ada"}, jobs.Options{
		Key: "k", DedupID: "d", Delay: time.Second, Due: due, TTL: time.Hour, Headers: []client.Header{shop},
	})
	require.NoError(t, err)
	assert.Equal(t, client.Message{
		Body: []byte(`{"To":"ada"}`), Headers: []client.Header{{Name: "kind", Value: []byte("welcome")}, shop},
		Key: []byte("k"), DedupID: []byte("d"), Delay: time.Second, Due: due, TTL: time.Hour,
	}, m)
}

func TestBadJobsAreRefused(t *testing.T) {
	refused := func(text string) func(any, error) {
		return func(_ any, err error) {
			assert.True(t, code.Is(err, code.InvalidArgument), err)
			assert.ErrorContains(t, err, text)
		}
	}
	for _, kind := range []jobs.Kind[int]{"", "\xff", jobs.Kind[int](strings.Repeat("k", 129))} {
		refused("1 to 128 bytes of UTF-8")(kind.Message(1, jobs.Options{}))
	}
	refused("no JSON form")(jobs.Kind[float64]("k").Message(math.NaN(), jobs.Options{}))
	refused("names the job's kind")(welcome.Message(Mail{}, jobs.Options{Headers: []client.Header{{Name: "kind"}}}))
	refused("Client and Name")(welcome.Enqueue(t.Context(), jobs.Queue{Name: "mail"}, Mail{}))
}
