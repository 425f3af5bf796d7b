package main

import (
	"context"
	"crypto/rand"
	"fmt"
	mathrand "math/rand/v2"
	"time"

	"github.com/tierq/tierq/queue/client"
)

// feature is what a row's messages use beyond a body. Only TierQ's driver knows features.
type feature struct {
	name string
	// keyOrder is an option of the queue; fair and keyBatches are options of its group.
	keyOrder, fair, keyBatches bool
	// shape, if set, completes the nth message.
	shape func(n int64, m *client.Message)
	// settle is how long a drain waits after its fill.
	settle time.Duration
}

// featurePeer is a peer that knows features.
type featurePeer interface {
	// Use sets the feature of the next queues and their messages; nil is none.
	Use(f *feature)
	// AsyncAt is Async through the shared client, for a message that is delivered at a time.
	AsyncAt(ctx context.Context, queue int, body []byte, due time.Time, done func(error))
}

// longestDelay bounds the random delays.
const longestDelay = time.Second

var (
	plain    = &feature{name: "plain"}
	dedupIDs = &feature{name: "random dedup ids", shape: func(_ int64, m *client.Message) {
		m.DedupID = []byte(rand.Text())
	}}
	delays = &feature{name: "random delays", settle: longestDelay, shape: func(_ int64, m *client.Message) {
		m.Delay = mathrand.N(longestDelay)
	}}

	features = []*feature{
		plain, dedupIDs, delays,
		{name: "three priorities", shape: func(_ int64, m *client.Message) { m.Priority = mathrand.N[uint8](3) }},
		{name: "time to live", shape: func(_ int64, m *client.Message) { m.TTL = time.Hour }},
		{name: "fair, 1,000 keys", fair: true, shape: keys(1000)},
		{name: "key order, 1,000 keys", keyOrder: true, shape: keys(1000)},
		{name: "key order, 16 keys", keyOrder: true, shape: keys(16)},
		{name: "key order, 1 key", keyOrder: true, shape: keys(1)},
		{name: "key batches, 1 key", keyOrder: true, keyBatches: true, shape: keys(1)},
	}
)

func keys(count int64) func(int64, *client.Message) {
	return func(n int64, m *client.Message) { m.Key = fmt.Append(nil, "customer-", n%count) }
}

const (
	// featureMessages is the backlog of a feature's row, and tenfold that of the part large.
	featureMessages = 150_000
	tenfold         = 10 * featureMessages
	// dedupWindow is how many ids the part large stores before it measures.
	dedupWindow = 5_000_000
)

// warmUpRow lets the servers' memory grow to its usual size, which the first features would otherwise pay for.
var warmUpRow = row{part: partShort, kind: pipelined, bytes: 4096, queues: 1, consume: true}

// featureRows fills a queue and drains it, once for each feature.
func featureRows() (rows []row) {
	for _, f := range features {
		rows = append(rows, fillAndDrain(row{part: partFeatures, feature: f, messages: featureMessages}, f.name)...)
	}
	window := row{part: partLarge, feature: dedupIDs, messages: tenfold, preload: dedupWindow}
	rows = append(rows, fillAndDrain(row{part: partLarge, feature: delays, messages: tenfold}, "1,500,000 delays")...)
	return append(rows, fillAndDrain(window, "1,500,000 ids after 5,000,000")[0])
}

func fillAndDrain(fill row, name string) []row {
	fill.name, fill.kind, fill.bytes, fill.queues = "send: "+name, filling, 256, 1
	drain := fill
	drain.name, drain.kind = "drain: "+name, consuming
	return []row{fill, drain}
}

// baseline is the row that a feature's row is set against: the same work with plain messages, or at the usual size.
func (r row) baseline(rows []row) (row, bool) {
	want := plain
	if r.part == partLarge {
		want = r.feature
	}
	for _, b := range rows {
		if r.feature != nil && b != r && b.part == partFeatures && b.feature == want && b.kind == r.kind {
			return b, true
		}
	}
	return row{}, false
}
