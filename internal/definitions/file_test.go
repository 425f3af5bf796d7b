package definitions

import (
	"errors"
	"fmt"
	"os"
	"reflect"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"
	"gopkg.in/yaml.v3"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/internal/testtier"
	"github.com/tierq/tierq/node/api"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

// A new field of the protocol must get a key, or be listed here as no option.
func TestTheFileHasEveryOptionOfTheProtocol(t *testing.T) {
	for m, others := range map[proto.Message]string{
		&tierqv1.QueueOptions{}:       "version",
		&tierqv1.GroupConfig{}:        "",
		&tierqv1.Tenant{}:             "name queues stored_bytes charged_bytes partitions groups leases streams",
		&tierqv1.CreateQueueRequest{}: "name options replicas witnesses partitions operation_id labels",
		&tierqv1.CreateGroupRequest{}: "queue name config start home_host operation_id partition",
	} {
		known, all := strings.Fields(others), []string{}
		for _, o := range OptionsOf(m) {
			known = append(known, o.Field)
		}
		fields := m.ProtoReflect().Descriptor().Fields()
		for i := range fields.Len() {
			if f := fields.Get(i); f.Name() != "limits" {
				all = append(all, string(f.Name()))
				continue
			}
			limits := fields.Get(i).Message().Fields()
			for j := range limits.Len() {
				all = append(all, string(limits.Get(j).Name()))
			}
		}
		assert.ElementsMatch(t, all, known, "%T", m)
	}
}

func TestThePageListsEveryKey(t *testing.T) {
	page, err := os.ReadFile("../../" + Format.Page)
	require.NoError(t, err)
	for in, spec := range map[string]any{
		"tenant": &tenantSpec{}, "queue": &queueSpec{}, "group": &groupSpec{}, "schedule": &scheduleSpec{},
	} {
		var keys []string
		for f := range reflect.TypeOf(spec).Elem().Fields() {
			if key := f.Tag.Get("yaml"); key != "" && key != "name" {
				keys = append(keys, key)
			} else if f.Anonymous {
				keys = append(keys, spec.(interface{ YAMLKeys() []string }).YAMLKeys()...)
			}
		}
		assert.Contains(t, string(page), "| a "+in+" | `"+strings.Join(keys, "`, `")+"` |")
	}
}

func TestParseNamesKeyLineAndFix(t *testing.T) {
	queue := func(keys string) string { return "queues:\n- {name: q, " + keys + "}" }
	group := func(keys string) string { return "queues:\n- name: q\n  groups: {name: g, " + keys + "}" }
	for text, want := range map[string]string{
		"":                               "the file is empty",
		"queues: []\n---\nqueues: []":    "line 2: a second YAML document",
		"queues: [orders]":               "line 1: queues[0]: use a mapping with keys such as `name`",
		"queues:\n- ttl: 1d":             "line 2: queues[0]: the name is missing",
		"queues:\n- name: a b":           `line 2: queues[0].name: "a b": names are`,
		"queues:\n- name: q\n- name: q":  `line 3: queues[1].name: "q" is already defined at line 2`,
		"tenants:\n- name: a\n- name: a": `line 3: tenants[1].name: "a" is already defined at line 2`,
		"tenants: {name: _restore}":      "choose another name",

		queue("labels: {value: v}"):                   "queues[0].labels[0]: the name is missing",
		queue("labels: [{name: a}, {name: a}]"):       `queues[0].labels[1].name: "a" is already defined`,
		queue("labels: {name: sqs.purged, value: 1}"): "the hosts write sqs.purged: remove the label",
		queue("labels: {name: a, vlaue: b}"):          `unknown key "vlaue"`,
		queue("labels: {a: 1, a: 2}"):                 `queues[0].labels[1]: "a" is already defined at line 2`,
		queue("labels: {a: [1]}"):                     "queues[0].labels[0].value: write one value",

		queue("labels: {name: a, value: " + strings.Repeat("v", 8193) + "}"): `labels[0]: the value of "a": use at most`,

		queue("max-bytes: 1GiB"):                `unknown key "max-bytes" at line 2: write max_bytes`,
		queue("max_bytes: 1.5"):                 "line 2: queues[0].max_bytes: 1.5 is not a whole number",
		queue("ttl: 60"):                        `line 2: queues[0].ttl: "60" lacks a unit`,
		queue("ttl: -1s"):                       "queues[0].ttl: -1s: write whole milliseconds",
		queue("ttl: 100us"):                     "write whole milliseconds",
		queue("overflow: drop"):                 `queues[0].overflow: "drop": write reject or drop-oldest`,
		queue("partitions: 65"):                 "queues[0].partitions: 65: write 1 to 64",
		queue("replicas: 1"):                    "queues[0].replicas: write 3, 5, or 2 with `witnesses: 1`",
		queue("groups: [{name: g}, {name: g}]"): `queues[0].groups[1].name: "g" is already defined`,
		queue("groups: {name: $other}"):         "names are",

		group("start: first"):              `line 3: queues[0].groups[0].start: "first": write earliest`,
		group("start: 'time:1/2/2030'"):    "may begin with the day or the month",
		group("start: 'time:1969-12-31'"):  "write a time after 1970",
		group("rate: '1,5/s'"):             `groups[0].rate: "1,5/s" has a comma`,
		group("jitter: 0.1"):               "write percent, such as 10% or 0.5%",
		group("backoff_factor: 1.0001"):    "at most three decimals",
		group("lease: '${TIERQ_NOT_SET}'"): "the variable TIERQ_NOT_SET is not set",
	} {
		_, err := Parse([]byte(text))
		assert.ErrorContains(t, err, want, text)
	}
}

// FuzzParse also checks that the options of a valid file survive an export.
func FuzzParse(f *testing.F) {
	f.Add([]byte("queues: {name: q, mode: log, retain_age: 1w, max_bytes: 1.5GB, groups: " +
		"{name: '0', jitter: 2.5%, backoff_factor: 1.25, delays: [0, 1500ms], dead_letter_queue: 'null'}}"))
	f.Add([]byte("queues: {name: q, labels: {a: &v b, x-c: *v}, groups: {name: g, rate: 0.5/s}}"))
	f.Fuzz(func(t *testing.T, raw []byte) {
		file, err := Parse(raw)
		if err != nil || len(file.doc.Queues) == 0 || len(file.doc.Queues[0].Groups) == 0 {
			return
		}
		read := func(f *File) (*tierqv1.QueueOptions, *tierqv1.GroupConfig, error) {
			q, g := &tierqv1.QueueOptions{}, &tierqv1.GroupConfig{}
			f.overlay("", &f.doc.Queues[0], q)
			f.overlay("", &f.doc.Queues[0].Groups[0], g)
			q, errQueue := api.CompleteQueueOptions(q)
			g, errGroup := api.CompleteGroupConfig(g)
			return q, g, errors.Join(errQueue, errGroup)
		}
		q, g, err := read(file)
		if err != nil {
			return
		}
		root, list := mapping(), sequence()
		put(root, "queues", list)
		exporter{survey: &survey{}}.addQueue(named(list, "q"),
			&tierqv1.Queue{Options: q, GrowingTo: 1}, map[string]*tierqv1.Group{"g": {Config: g}})
		exported, err := yaml.Marshal(root)
		require.NoError(t, err)
		file, err = Parse(exported)
		require.NoError(t, err, "%s", exported)
		againQ, againG, err := read(file)
		require.NoError(t, err)
		require.True(t, proto.Equal(q, againQ) && proto.Equal(g, againG), "%s", exported)
	})
}

func TestChoicesInAnyCaseAndDefaultsUnderAnOwnKey(t *testing.T) {
	f, err := Parse([]byte(`x-defaults: &d {ordering: KEY, mode: Work, durability: STRICT, overflow: Drop-Oldest}
queues: {<<: *d, name: Orders, groups: [{name: g, start: LATEST}, {name: h, start: "Time:2026-01-02T03:04:05Z"}]}`))
	require.NoError(t, err)
	q := f.doc.Queues[0]
	assert.Equal(t, []any{"Orders", "key", "work", "strict", "drop-oldest"},
		[]any{q.Name, q.value("ordering"), q.value("mode"), q.value("durability"), q.value("overflow")})
	for i, want := range []string{"latest", "time"} {
		start, err := q.Groups[i].start()
		require.NoError(t, err)
		assert.Equal(t, want, start.At)
	}
}

func TestALargeFleetFitsOneFile(t *testing.T) {
	testtier.Integration(t, "a large input")
	var text strings.Builder
	text.WriteString("queues:\n")
	for i := range maxQueues {
		fmt.Fprintf(&text, "  - name: orders-%d\n    groups:\n      - name: workers\n", i)
	}
	f, err := Parse([]byte(text.String()))
	require.NoError(t, err)
	assert.Equal(t, 2*maxQueues, f.size)
	assert.Equal(t, 3*maxQueues+1, f.text.Line(f.doc.Queues[maxQueues-1].Groups[0].key))

	f.doc.Tenants = make([]tenantSpec, catalog.MaxTenants+1)
	f.doc.Tenants[0].Queues = f.doc.Queues[:1]
	f.checkSize()
	assert.EqualError(t, f.problems(), "tenants: 1025 tenants: a fleet has at most 1024\n"+
		"the file has 100001 queues, and may have 100000: split the file")
}
