package main

import (
	"fmt"
	"slices"
	"strings"
)

// The parts of a round. Each system is started once for a part.
const (
	partShort   = "short"
	partBacklog = "backlog"
	partCrowd   = "crowd"
	// The other parts need a featurePeer.
	partFeatures = "features"
	partLarge    = "large"
	partIdle     = "idle"
	partCold     = "cold"
	partDisk     = "disk"
)

var parts = []string{partShort, partBacklog, partCrowd, partFeatures, partLarge, partIdle, partCold, partDisk}

// kind is the way in which a row loads a system.
type kind int

const (
	synchronous kind = iota // one publish after the other
	pipelined               // inFlight publishes at a time
	fixedRate               // an open loop
	filling                 // pipelined, for a number of messages
	consuming               // the messages that filling has left
	searching               // open loops, for the highest rate that holds
	idling                  // no messages
	waking                  // delayed messages in cold queues
	resting                 // a backlog of JSON beside a busy queue, and then no load
)

// row is one kind of work.
type row struct {
	name, part string
	kind       kind
	bytes      int
	queues     int
	// consume gives each queue a consumer while messages are published.
	consume bool
	// rate is the messages a second of fixedRate.
	rate int
	// clients share out the messages; with 0 the shared client publishes all.
	clients int
	// messages is the size of the backlog. preload more are published before the clock starts.
	messages, preload int
	feature           *feature
	// config is added to the configuration of TierQ's hosts. All rows of a part have the same.
	config string
}

// The rows that the report sets against each other.
var (
	loneRow   = row{name: "publish, 1 synchronous producer", part: partShort, kind: synchronous, bytes: 256, queues: 1}
	oneRow    = row{name: "publish, 1 queue, 256 B", part: partShort, kind: pipelined, bytes: 256, queues: 1}
	eightRow  = row{name: "publish, 8 queues", part: partShort, kind: pipelined, bytes: 256, queues: 8}
	spreadRow = row{name: "publish, 48 queues", part: partShort, kind: pipelined, bytes: 256, queues: 48}
)

func allRows(o *options) []row {
	rows := []row{
		loneRow,
		oneRow,
		{name: "publish, 1 queue, 1 KiB", part: partShort, kind: pipelined, bytes: 1024, queues: 1},
		eightRow,
		spreadRow,
		{name: "publish, deliver, ack, 1 queue", part: partShort, kind: pipelined, bytes: 256, queues: 1,
			consume: true},
		{name: "the same at 10,000/s, due to handled", part: partShort, kind: fixedRate, bytes: 256, queues: 1,
			consume: true, rate: goalRate},
		{name: "publish, deliver, ack, 64 KiB", part: partShort, kind: pipelined, bytes: 64 << 10, queues: 1,
			consume: true},
		{name: "1,000/s over 8 queues, due to handled", part: partShort, kind: fixedRate, bytes: 256, queues: 8,
			consume: true, rate: 1000},
	}
	if o.fillMiB > 0 {
		for _, kib := range []int{1, 64} {
			fill := row{part: partBacklog, kind: filling, bytes: kib << 10, queues: 1, messages: o.fillMiB << 10 / kib}
			fill.name = fmt.Sprintf("%d KiB over a fill of %s", kib, mebibytes(o.fillMiB))
			backlog := fill
			backlog.kind = consuming
			backlog.name = fmt.Sprintf("consuming a backlog of %s, %d KiB", mebibytes(o.fillMiB), kib)
			rows = append(rows, fill, backlog)
		}
		rows = append(rows, diskRow(o))
	}
	if o.clients > 0 {
		rows = append(rows, crowdRow(o))
	}
	return slices.Concat(rows, featureRows(), []row{idleRow, coldRow})
}

func crowdRow(o *options) row {
	r := row{part: partCrowd, kind: searching, bytes: 256, queues: min(8, o.clients), consume: true, clients: o.clients}
	r.name = thousands(float64(o.clients)) + " clients, highest rate"
	if o.rate > 0 {
		r.kind, r.rate = fixedRate, o.rate
		r.name = fmt.Sprintf("%s clients at %s/s", thousands(float64(o.clients)), thousands(float64(o.rate)))
	}
	return r
}

// chooseRows returns the rows that the flags ask for. Consuming a backlog brings its fill along.
func chooseRows(o *options) ([]row, error) {
	all, choices := allRows(o), splitChoices(o.rows)
	if o.rate > 0 {
		choices = append(choices, partCrowd)
	}
	if len(choices) == 0 {
		choices = []string{partShort, partBacklog, partCrowd, partFeatures}
		return slices.DeleteFunc(all, func(r row) bool { return !slices.Contains(choices, r.part) }), nil
	}
	for _, c := range choices {
		if !slices.ContainsFunc(all, func(r row) bool { return r.matches(c) }) {
			return nil, fmt.Errorf("-rows: no row of this run matches %q: name a part (%s) or a piece of a row's name",
				c, strings.Join(parts, ", "))
		}
	}
	var rows []row
	for i, r := range all {
		needed := r.kind == filling && all[i+1].kind == consuming && slices.ContainsFunc(choices, all[i+1].matches)
		if needed || slices.ContainsFunc(choices, r.matches) {
			rows = append(rows, r)
		}
	}
	return rows, nil
}

func (r row) matches(choice string) bool { return r.part == choice || strings.Contains(r.name, choice) }

// splitChoices splits at commas, but not at those that names have: before a space, or inside a number.
func splitChoices(text string) []string {
	var choices []string
	for piece := range strings.SplitSeq(text, ",") {
		if n := len(choices); n > 0 && (strings.HasPrefix(piece, " ") || strings.HasPrefix(piece, "0")) {
			choices[n-1] += "," + piece
		} else if piece != "" {
			choices = append(choices, piece)
		}
	}
	return choices
}
