package queue_test

import (
	"bytes"
	"encoding/hex"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/datadriven"
	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/queuetest"
)

// samplePairs has a pair of each kind, a message of awkward text, and that message damaged.
func samplePairs(t testing.TB) []statePair {
	m, pairs := variedState(t)
	pairs = slices.CompactFunc(pairs, func(a, b statePair) bool { return a.key[0] == b.key[0] })
	importing := queuetest.New(t)
	importing.Do(imports(t, m, 7, 1)[0])
	_, more := statePairs(t, importing)
	pairs = append(pairs, more[len(more)-1])

	m = queuetest.New(t)
	c := publish(t0, "\x1b[2J\n\u202e"+strings.Repeat("long ", 100))
	for i := range 20 {
		message := &c.Publishes[0].Messages[0]
		message.Headers = append(message.Headers, queue.Header{Name: fmt.Sprint("h", i), Value: make([]byte, i)})
	}
	m.Do(c)
	m.Do(publish(t0, "short"))
	_, more = statePairs(t, m)
	more[1].value = bytes.Replace(more[1].value, []byte("short"), []byte("shirt"), 1)
	return append(pairs, more[:2]...)
}

func TestDescribe(t *testing.T) {
	skipIfShort(t)
	datadriven.RunTest(t, "testdata/describe.txt", func(t *testing.T, d *datadriven.TestData) (text string) {
		var pairs []statePair
		if d.Cmd == "samples" {
			pairs = samplePairs(t)
		}
		for _, line := range strings.Fields(d.Input) {
			k, v, _ := strings.Cut(line, "=")
			key, _ := hex.DecodeString(k)
			value, _ := hex.DecodeString(v)
			pairs = append(pairs, statePair{key, value})
		}
		for _, p := range pairs {
			text += queue.DescribeKey(p.key) + ": " + queue.DescribeValue(p.key, p.value) + "\n"
		}
		return text
	})
}

// FuzzDescribe: any bytes give one short printable line, and a flipped bit gives another line.
func FuzzDescribe(f *testing.F) {
	for i, p := range samplePairs(f) {
		f.Add(p.key, p.value, uint(8+i))
	}
	f.Fuzz(func(t *testing.T, key, value []byte, bit uint) {
		check := func(b []byte, describe func([]byte) string) {
			text := describe(b)
			require.LessOrEqual(t, len(text), 1024)
			require.False(t, strings.ContainsFunc(text, func(r rune) bool { return r < ' ' || r > '~' }), "%q", text)
			if b = bytes.Clone(b); len(b) > 0 {
				b[bit/8%uint(len(b))] ^= 1 << (bit % 8)
				require.NotEqual(t, text, describe(b))
			}
		}
		check(key, queue.DescribeKey)
		check(value, func(b []byte) string { return queue.DescribeValue(key, b) })
	})
}
