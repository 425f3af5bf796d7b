package outbox

import (
	"reflect"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/queue"
)

// A new field of a stored message fails here until it is set, and Copy and Original carry it.
func TestOriginalUndoesAChainOfCopies(t *testing.T) {
	ofThePublish := []string{"Address", "Stamp", "Producer", "Seq", "Parked", "Unmatched"}
	ofThePublish = append(ofThePublish, "Origin", "History") // Message.Bring carries these beside the headers.
	m := queue.StoredMessage{
		Stamp: 10, VisibleAt: 500, ExpiresAt: 570, Priority: 4, Key: []byte("k"), Body: []byte("b"),
		Headers: []queue.Header{
			{Name: HeaderFirstID, Value: []byte("own")}, {Name: "tierq-dead-a=&", Value: []byte("\xff&=%")},
			{Name: "h", Value: []byte("1")}, {Name: "h", Value: []byte("2")},
		},
	}
	for hop := range MaxHops {
		letter, why := Copy(&queue.DeadLetter{Message: m, DeadAt: 20, Attempts: 1, Reason: "a&b"},
			Origin{Queue: "q", Group: "g", Shard: 7})
		require.Empty(t, why)
		letter.Priority = 0 // as a queue with key order stores it
		got, want := Original(letter), m
		want.ExpiresAt = m.LifeLength()
		for f, value := range reflect.ValueOf(want).Fields() {
			if !f.IsExported() || slices.Contains(ofThePublish, f.Name) {
				continue
			}
			require.False(t, hop == 0 && value.IsZero(), "set %s", f.Name)
			require.Equal(t, value.Interface(), reflect.ValueOf(got).FieldByName(f.Name).Interface(), f.Name)
		}
		m = queue.StoredMessage{Stamp: 15, Key: letter.Key, Body: letter.Body, Headers: letter.Headers}
	}
}

func TestALetterStaysIfItsTimesDoNotFit(t *testing.T) {
	d := &queue.DeadLetter{DeadAt: 20}
	d.Message.Headers = slices.Repeat([]queue.Header{{Name: "h"}}, queue.MaxHeaders-9)
	stays := func() bool { _, why := Copy(d, Origin{}); return why != "" }
	require.False(t, stays())
	d.Message.VisibleAt = 30
	require.True(t, stays())
	d.ExportState = queue.ExportExporting
	require.False(t, stays(), "it would hold up all others")
}

func FuzzOriginal(f *testing.F) {
	f.Add("0=queue=q&9=replaced=0%3Dhops%3D1", "7")
	f.Add("300=%zz=&&=", "281474976710656")
	f.Fuzz(func(t *testing.T, replaced, n string) {
		m := Original(queue.Message{Headers: []queue.Header{{Name: HeaderReplaced, Value: []byte(replaced)},
			{Name: HeaderDue, Value: []byte(n)}, {Name: HeaderTTL, Value: []byte(n)},
			{Name: HeaderPriority, Value: []byte(n)}}})
		p := queue.Publish{Whole: true, Messages: []queue.Message{m}}
		require.NoError(t, queue.Validate(&queue.Enqueue{Stamp: 1, Publishes: []queue.Publish{p}}))
	})
}
