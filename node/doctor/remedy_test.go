package doctor

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

func TestRemediesHaveTheNamesFilledIn(t *testing.T) {
	s := subject{Partition: Partition{"shop", "orders", 3}, form: aGroupInPartition, name: "$default", host: 2}
	for p := callersOwn + 1; p < problemCount; p++ {
		e := new(Examination)
		e.find(p, s).names.flags = "--max-bytes 2"
		for _, command := range remedyCommand.FindAllString(e.Groups()[0].Remedy, -1) {
			assert.NotRegexp(t, `\b(QUEUE|PARTITION|GROUP|HOST|TENANT|FLAGS|FILE|NAME)\b|%!| \$default`, command)
			if strings.Contains(command, "orders") {
				assert.Contains(t, command, "shop")
			}
		}
	}
	e := new(Examination)
	e.Tenants([]*tierqv1.Tenant{{Name: "default"}, {Name: "shop"}})
	e.find(homeMisplaced, subject{Partition: Partition{"default", "-a", 1}, form: aGroupInPartition, name: "g",
		host: 2})
	e.find(homeMisplaced, s)
	require.Contains(t, e.Groups()[0].Remedy, "`tierq group move --partition 1 --tenant default -- -a g 2`. "+
		"These commands are for -a/1 g, the first of them.")
}

func TestNamesAGroupThatNobodySettles(t *testing.T) {
	const old = uint64(time.Hour / time.Millisecond)
	type group = tierqv1.Group
	served := &group{Name: "workers", Acked: 5}
	for name, c := range map[string]struct {
		groups []*group
		mode   tierqv1.QueueMode
		want   string
	}{
		"a look": {
			groups: []*group{served, {Name: "$default", Unfinished: 5, RetriesTotal: 1}},
			want:   "`tierq group delete q '$default' --tenant shop`",
		},
		"forgotten": {
			groups: []*group{served, {Name: "audit", Unfinished: 5, OldestAgeMs: old}},
			want:   "`tierq group delete q audit --tenant shop`",
		},
		"the only group": {
			groups: []*group{{Name: "g", Unfinished: 1000, OldestAgeMs: old}}, want: "1h0m0s: start its consumers",
		},
		"just created":  {groups: []*group{served, {Name: "audit", Unfinished: 5000}}},
		"at work":       {groups: []*group{served, {Name: "$default", Unfinished: 5, InFlight: 1}}},
		"a silent home": {groups: []*group{served, {Name: "$default", Unfinished: 5, HomeUnheard: true}}},
		"only rejects":  {groups: []*group{served, {Name: "$default", Unfinished: 5, DeadTotal: 1}}},
		"empty":         {groups: []*group{served, {Name: "$default"}}},
		"a few letters": {groups: []*group{{Name: "$default", Unfinished: 5, OldestAgeMs: old}}},
		"a log":         {groups: []*group{served, {Name: "$default", Unfinished: 5}}, mode: 1},
		"paused": {
			groups: []*group{served, {Name: "$default", Unfinished: 5, Config: &tierqv1.GroupConfig{Paused: true}}},
		},
	} {
		e := new(Examination)
		e.Queue("shop", &tierqv1.Queue{Name: "q", Options: &tierqv1.QueueOptions{Mode: c.mode}}, c.groups)
		var details []string
		for _, f := range e.Findings() {
			if f.Check == "unused-group" {
				details = append(details, f.Detail)
			}
		}
		if c.want == "" {
			assert.Empty(t, details, name)
		} else if assert.Len(t, details, 1, name) {
			assert.Contains(t, details[0], c.want, name)
		}
	}
}
