package main

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/encoding/prototext"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/tierq/tierq/cmd/tierq/internal/option"
	"github.com/tierq/tierq/internal/definitions"
	"github.com/tierq/tierq/internal/fleettest"
	"github.com/tierq/tierq/node/api"
	"github.com/tierq/tierq/node/nodetest"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/queue/client/clienttest"
)

// These tests find the options in the descriptors of the protocol, so a new field is covered without an edit here.

// sampleText is the value of every option that is a text. The tests give the fleet a queue of that name.
const sampleText = "dead"

// sampleFilter needs no quotes in an advised command.
var sampleFilter = []string{"type=a,tier=b", "region=eu"}

// optionFields lists the fields of m but the version, which the fleet sets.
func optionFields(m proto.Message) (out []protoreflect.FieldDescriptor) {
	fields := m.ProtoReflect().Descriptor().Fields()
	for i := range fields.Len() {
		if f := fields.Get(i); f.Name() != "version" {
			out = append(out, f)
		}
	}
	return out
}

// setSample gives a field a value that is not zero. Numbers get n.
func setSample(m protoreflect.Message, f protoreflect.FieldDescriptor, n uint64) {
	sample := func(zero protoreflect.Value) protoreflect.Value {
		switch v := zero.Interface().(type) {
		case bool:
			return protoreflect.ValueOfBool(true)
		case string:
			return protoreflect.ValueOfString(sampleText)
		case []byte:
			return protoreflect.ValueOfBytes([]byte(sampleText))
		case protoreflect.EnumNumber:
			return protoreflect.ValueOfEnum(1)
		case protoreflect.Message:
			if filter, ok := v.Interface().(*tierqv1.Filter); ok { // Some of its fields exclude each other.
				filter.Clauses = (&tierqv1.Filter{Text: sampleFilter}).Parsed()
				return zero
			}
			for _, inner := range optionFields(v.Interface()) {
				setSample(v, inner, n)
			}
			return zero
		default:
			return protoreflect.ValueOf(reflect.ValueOf(n).Convert(reflect.TypeOf(v)).Interface())
		}
	}
	switch v := m.NewField(f); {
	case f.IsList():
		v.List().Append(sample(v.List().NewElement()))
		v.List().Append(sample(v.List().NewElement()))
		m.Set(f, v)
	case f.IsMap():
		v.Map().Set(sample(f.MapKey().Default()).MapKey(), sample(v.Map().NewValue()))
		m.Set(f, v)
	default:
		m.Set(f, sample(v))
	}
}

// everyOption returns valid options in which no field has its default. The numbers differ, so that a swap shows too.
func everyOption[M proto.Message](t *testing.T, complete func(M) (M, error)) M {
	defaults, _ := complete(*new(M))
	all := defaults.ProtoReflect().New()
	for _, f := range optionFields(defaults) {
		i, found := uint64(f.Number()), false
		for _, n := range []uint64{1000 + 100*i, 10 * i, i, 1} {
			setSample(all, f, n)
			_, err := complete(all.Interface().(M))
			if found = err == nil && !all.Get(f).Equal(defaults.ProtoReflect().Get(f)); found {
				break
			}
		}
		require.True(t, found, "no sample of %s is valid: is the field converted? Else extend setSample", f.Name())
	}
	return all.Interface().(M)
}

func everyQueueOption(t *testing.T) *tierqv1.QueueOptions {
	return everyOption(t, api.CompleteQueueOptions)
}

func everyGroupOption(t *testing.T) *tierqv1.GroupConfig {
	return everyOption(t, api.CompleteGroupConfig)
}

// without returns a copy of m in which some fields are zero.
func without[M proto.Message](m M, fields ...protoreflect.Name) M {
	out := proto.CloneOf(m)
	for _, name := range fields {
		out.ProtoReflect().Clear(out.ProtoReflect().Descriptor().Fields().ByName(name))
	}
	return out
}

// assertKept names each option in which got differs from want.
func assertKept(t *testing.T, where string, want, got proto.Message) {
	t.Helper()
	for _, f := range optionFields(want) {
		if !want.ProtoReflect().Get(f).Equal(got.ProtoReflect().Get(f)) {
			t.Errorf("%s does not keep %s: got {%s}", where, f.FullName(), prototext.MarshalOptions{}.Format(got))
		}
	}
}

// assertQueue checks the options of a queue and of its group g, in every answer that has them.
func assertQueue(t *testing.T, where string, c *client.Client, name string, q, g proto.Message) {
	t.Helper()
	described, err := c.DescribeQueue(t.Context(), name)
	require.NoError(t, err, where)
	listed, err := c.ListQueues(t.Context(), name)
	require.NoError(t, err, where)
	groups, err := c.ListGroups(t.Context(), name)
	require.NoError(t, err, where)
	require.Len(t, groups, 1, where)
	assertKept(t, where, q, described.Options)
	assertKept(t, where+", in a list,", q, listed[0].Options)
	for _, group := range append(groups[0].Partitions, groups[0], described.Groups[0]) {
		assertKept(t, where, g, group.Config)
	}
}

func createWithGroup(t *testing.T, c *client.Client, name string, q *tierqv1.QueueOptions, g *tierqv1.GroupConfig) {
	t.Helper()
	_, err := c.CreateQueue(t.Context(), &tierqv1.CreateQueueRequest{Name: name, Options: q})
	require.NoError(t, err)
	_, err = c.CreateGroup(t.Context(), &tierqv1.CreateGroupRequest{Queue: name, Name: "g", Config: g})
	require.NoError(t, err)
}

// createBare creates a queue and its group g with only the option that cannot change.
func createBare(t *testing.T, c *client.Client, name string, like *tierqv1.QueueOptions) {
	t.Helper()
	createWithGroup(t, c, name, &tierqv1.QueueOptions{Ordering: like.Ordering}, &tierqv1.GroupConfig{})
}

// configureAll changes a queue and its group g.
func configureAll(t *testing.T, c *client.Client, name string, q *tierqv1.QueueOptions, g *tierqv1.GroupConfig) {
	t.Helper()
	have, err := c.DescribeQueue(t.Context(), name)
	require.NoError(t, err)
	q = proto.CloneOf(q)
	q.Version = have.Options.Version
	_, err = c.ConfigureQueue(t.Context(), name, q)
	require.NoError(t, err)
	_, err = c.ConfigureGroup(t.Context(), name, "g", g, have.Groups[0].ConfigVersion)
	require.NoError(t, err)
}

// commandsAt runs command lines that must succeed, and returns their output.
func commandsAt(t *testing.T, addr string) func(args ...string) string {
	return func(args ...string) string {
		t.Helper()
		var out, errs bytes.Buffer
		all := append([]string{"--addr", addr}, args...)
		require.Equal(t, exitOK, run(t.Context(), all, strings.NewReader(""), &out, &errs), "%v: %s", args, &errs)
		return out.String()
	}
}

func openFake(t *testing.T) (_ *client.Client, addr string) {
	addr = clienttest.New(t, 1).Addr(1)
	c, err := client.New(client.Options{Addrs: []string{addr}})
	require.NoError(t, err)
	t.Cleanup(func() { _ = c.Close(context.Background()) })
	return c, addr
}

func TestEveryOptionIsConverted(t *testing.T) {
	assertConverted(t, api.CompleteQueueOptions)
	assertConverted(t, api.CompleteGroupConfig)
}

// assertConverted also sets each option alone, because two switches that are both on could be swapped.
func assertConverted[M proto.Message](t *testing.T, complete func(M) (M, error)) {
	all := everyOption(t, complete)
	got, _ := complete(all)
	assertKept(t, "node/api", all, got)
	for _, f := range optionFields(all) {
		one, _ := complete(*new(M))
		one.ProtoReflect().Set(f, all.ProtoReflect().Get(f))
		got, _ := complete(one)
		assertKept(t, "node/api", one, got)
	}
}

func TestEveryOptionStaysInTheFake(t *testing.T) { fleettest.Run(t, testEveryOptionStaysInTheFake) }

func testEveryOptionStaysInTheFake(t *testing.T) {
	c, _ := openFake(t)
	q, g := everyQueueOption(t), everyGroupOption(t)
	createWithGroup(t, c, "created", q, g)
	assertQueue(t, "a create", c, "created", q, g)
	createBare(t, c, "configured", q)
	configureAll(t, c, "configured", q, g)
	assertQueue(t, "a configure", c, "configured", q, g)
}

func TestEveryOptionStaysInAHostItsExportAndItsBackup(t *testing.T) {
	fleettest.Run(t, testEveryOptionStaysInAHostItsExportAndItsBackup)
}

func testEveryOptionStaysInAHostItsExportAndItsBackup(t *testing.T) {
	host := nodetest.New(t)
	c, tierq := host.Client, commandsAt(t, host.Addr)
	// A single host refuses strict durability. Two options of a group depend on the queue's order.
	q, g := without(everyQueueOption(t), "durability"), everyGroupOption(t)
	queues := []struct {
		name string
		q    *tierqv1.QueueOptions
		g    *tierqv1.GroupConfig
	}{{"keyed", q, without(g, "fair")}, {"plain", without(q, "ordering"), without(g, "key_batches")}}
	check := func(where string) {
		t.Helper()
		for _, x := range queues {
			assertQueue(t, where, c, x.name, x.q, x.g)
		}
	}
	deleteAll := func() {
		for _, x := range queues {
			require.NoError(t, c.DeleteQueue(t.Context(), x.name))
		}
	}

	tierq("queue", "create", sampleText)
	for _, x := range queues {
		createWithGroup(t, c, x.name, x.q, x.g)
	}
	check("a create")
	file, backup := filepath.Join(t.TempDir(), "export.yaml"), filepath.Join(t.TempDir(), "backup")
	require.NoError(t, os.WriteFile(file, []byte(tierq("export")), 0o600))
	tierq("snapshot", "save", "keyed", "plain", backup)

	deleteAll()
	tierq("snapshot", "restore", backup)
	check("a backup")

	for _, x := range queues {
		configureAll(t, c, x.name, &tierqv1.QueueOptions{Ordering: x.q.Ordering}, &tierqv1.GroupConfig{})
	}
	tierq("apply", "-f", file)
	check("an export that changes")

	deleteAll()
	tierq("apply", "-f", file)
	check("an export that creates")
}

// setAll gives a variable, and all that it holds, a value that is not zero.
func setAll(v reflect.Value) {
	switch kind := v.Kind(); {
	case kind == reflect.Bool:
		v.SetBool(true)
	case kind == reflect.String:
		v.SetString(sampleText)
	case kind == reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
		setAll(v.Index(0))
	case kind == reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		setAll(v.Elem())
	case kind == reflect.Struct:
		for i := range v.NumField() {
			setAll(v.Field(i))
		}
	case v.Type() == reflect.TypeFor[time.Duration]():
		v.SetInt(int64(time.Second))
	default:
		v.Set(reflect.ValueOf(1).Convert(v.Type()))
	}
}

func TestEveryOptionCanBeEnsured(t *testing.T) { fleettest.Run(t, testEveryOptionCanBeEnsured) }

func testEveryOptionCanBeEnsured(t *testing.T) {
	c, _ := openFake(t)
	ensure := func(name string, q client.QueueSpec, g client.GroupSpec) {
		require.NoError(t, c.EnsureQueue(t.Context(), name, q))
		require.NoError(t, c.EnsureGroup(t.Context(), name, "g", g))
	}
	var queueSpec client.QueueSpec
	var groupSpec client.GroupSpec
	setAll(reflect.ValueOf(&queueSpec).Elem())
	setAll(reflect.ValueOf(&groupSpec).Elem())
	groupSpec.Filter = sampleFilter
	queueSpec.Replicas, queueSpec.Witnesses = 0, 0 // The layout is no option.

	ensure("created", queueSpec, groupSpec)
	made, err := c.DescribeQueue(t.Context(), "created")
	require.NoError(t, err)
	for _, m := range []proto.Message{made.Options, made.Groups[0].Config} {
		for _, f := range optionFields(m) {
			// A pause is an operator's, and no spec has one.
			assert.True(t, m.ProtoReflect().Has(f) || f.Name() == "paused", "no spec sets %s", f.FullName())
		}
	}

	createBare(t, c, "changed", made.Options)
	ensure("changed", queueSpec, groupSpec)
	assertQueue(t, "an Ensure that changes", c, "changed", made.Options, made.Groups[0].Config)

	q, g := everyQueueOption(t), everyGroupOption(t)
	createWithGroup(t, c, "full", q, g)
	q.MaxMessages, g.LeaseMs = 1, 1
	ensure("full", client.QueueSpec{MaxMessages: 1}, client.GroupSpec{Lease: time.Millisecond})
	assertQueue(t, "an Ensure of another option", c, "full", q, g)
}

var advisedConfigure = regexp.MustCompile("`tierq (\\w+ configure [^`]+)`")

// The flags come from the refusal of a create. Package declare spells them without the table of options.
func TestEveryOptionHasAFlagAndAColumn(t *testing.T) {
	fleettest.Run(t, testEveryOptionHasAFlagAndAColumn)
}

func testEveryOptionHasAFlagAndAColumn(t *testing.T) {
	c, addr := openFake(t)
	tierq := commandsAt(t, addr)
	// No create compares a pause.
	q, g := without(everyQueueOption(t), "paused"), without(everyGroupOption(t), "paused")
	createBare(t, c, "q", q)
	_, ofQueue := c.CreateQueue(t.Context(), &tierqv1.CreateQueueRequest{Name: "q", Options: q})
	_, ofGroup := c.CreateGroup(t.Context(), &tierqv1.CreateGroupRequest{Queue: "q", Name: "g", Config: g})
	for m, refusal := range map[proto.Message]error{q: ofQueue, g: ofGroup} {
		advised := advisedConfigure.FindStringSubmatch(fmt.Sprint(refusal))
		require.NotNil(t, advised, "%v", refusal)
		show, _, _ := strings.Cut(advised[1], " --")
		var before, after map[string]any
		require.NoError(t, json.Unmarshal([]byte(tierq(strings.Fields("--json "+show)...)), &before))
		require.NoError(t, json.Unmarshal([]byte(tierq(strings.Fields("--json "+advised[1])...)), &after))
		for i, o := range option.InColumnOrder(m) {
			assert.Equal(t, i+1, o.Place, "the place of %s", o.Column)
			if column := strings.ToLower(o.Column); o.Field != "paused" && o.Field != "ordering" {
				assert.NotEqual(t, before[column], after[column], o.Column)
			}
		}
	}
	assertQueue(t, "the advised command", c, "q", q, g)
}

// The reader of the file, the flags and the columns find some units by the name alone.
func TestEveryOptionIsNamedForItsUnit(t *testing.T) {
	for _, o := range append(option.InColumnOrder(&tierqv1.QueueOptions{}),
		option.InColumnOrder(&tierqv1.GroupConfig{})...) {
		isTime := o.Unit == definitions.Millis || o.Unit == definitions.Lease
		assert.Equal(t, isTime, strings.HasSuffix(o.Field, "_ms"), o.Field)
		assert.Equal(t, isTime, strings.HasSuffix(o.Column, "_MS"), o.Field)
		assert.Equal(t, o.Unit == definitions.Bytes, strings.Contains(o.Key, "bytes"), o.Field)
	}
}
