package auditread

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/node/api"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

// fakeTrail has act n at the addresses 3n and 3n+2, and no record between. Seven messages share a millisecond.
type fakeTrail struct{ first, last, read uint64 }

func bodyAt(address uint64) []byte {
	if address%3 == 1 {
		return []byte([]string{"\xff", "null", `{"id":7}`, `{"id":"x"}`}[address%4])
	}
	body, _ := json.Marshal(api.TrailRecord{
		ID: fmt.Sprint(address / 3), Kind: []string{api.TrailIntent, 2: api.TrailOutcome}[address%3],
		Time: time.Unix(1, 0), Caller: api.Identity{TokenID: address / 3, TokenName: fmt.Sprint("R&D ", address/3)},
	})
	return body
}

func (f *fakeTrail) FindMessages(_ context.Context,
	r *tierqv1.FindMessagesRequest) (*tierqv1.FindMessagesResponse, error) {
	res, q := &tierqv1.FindMessagesResponse{}, r.Query
	for a := max(r.FromAddress, f.first, 7*q.SinceUnixMs); a <= f.last && a/7 <= q.UntilUnixMs-1; a++ {
		if len(res.Messages) == int(r.Limit) {
			res.NextAddress = a
			break
		}
		f.read++
		m := &tierqv1.BrowsedMessage{Address: a, PublishedUnixMs: a / 7, Body: bodyAt(a)}
		if strings.Contains(string(m.Body), q.Text) {
			res.Messages = append(res.Messages, &tierqv1.FoundMessage{Message: m})
		}
	}
	return res, nil
}

func readAll(t *testing.T, f *fakeTrail, last uint64, q Query) []api.TrailRecord {
	r := NewReader("trail", last, q)
	for {
		more, err := r.Step(t.Context(), f)
		require.NoError(t, err)
		if !more {
			return r.Acts
		}
	}
}

func TestEachActComesOnce(t *testing.T) {
	for _, last := range []uint64{0, 2999, 3000, 3001, 9000} {
		all := readAll(t, &fakeTrail{first: 32, last: 3000}, last, Query{})
		require.Len(t, all, 991)
		for i, act := range all {
			require.Equal(t, fmt.Sprint(1000-i), act.ID)
			require.Equal(t, i == 0, act.Kind == api.TrailIntent)
		}
	}
	require.Empty(t, readAll(t, &fakeTrail{first: 8, last: 7}, 7, Query{}))
}

func TestARareActTakesOnePass(t *testing.T) {
	for _, caller := range []string{"R&D 12", "12"} {
		f := &fakeTrail{first: 1, last: 5000}
		require.Len(t, readAll(t, f, f.last, Query{Caller: caller}), 1)
		require.Less(t, f.read, uint64(5100))
	}
}

func TestNewActsNeedOnlyTheEnd(t *testing.T) {
	f := &fakeTrail{first: 1, last: 1_050_000}
	require.Len(t, readAll(t, f, f.last, Query{SinceUnixMs: 149_997}), 8)
	r := NewReader("trail", f.last, Query{})
	more, err := r.Step(t.Context(), f)
	require.NoError(t, err)
	require.True(t, more)
	require.Equal(t, "350000", r.Acts[0].ID)
	require.Less(t, f.read, uint64(300))
}
