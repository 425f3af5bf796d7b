package reference

import (
	"fmt"
	"math"
	"reflect"
	"regexp"
	"strings"
	"testing"
	"text/template"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/tierq/tierq/queue"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/home"
)

func TestOptionsPage(t *testing.T) {
	queues := newOptions(t, "queue", &queue.QueueOptions{ // EnsureDefaults leaves these to apply.
		KeepUnmatchedMs: queue.DefaultKeepUnmatchedMs, KeepUnmatchedBytes: queue.DefaultKeepUnmatchedBytes,
	}, &tierqv1.QueueOptions{})
	groups := newOptions(t, "group", &queue.GroupConfig{}, &tierqv1.GroupConfig{})
	var homes home.Options
	homes.EnsureDefaults()
	value := constantsOf(t)
	checkPage(t, "options-and-limits", template.FuncMap{
		"count":    func(name string) string { return formatCount(value(name)) },
		"bytes":    func(name string) string { return formatBytes(value(name)) },
		"ms":       func(name string) string { return formatMs(value(name)) },
		"duration": func(name string) string { return formatMs(value(name) / uint64(time.Millisecond)) },
	}, map[string]any{"Queue": queues, "Group": groups, "MaxWaiters": formatCount(uint64(homes.MaxWaiters))})

	const fix = "give each option a row in testdata/options-and-limits.tmpl"
	assert.Equal(t, []string{"Version", "Partition"}, queues.missing(), fix) // The fleet sets these two fields.
	assert.Empty(t, groups.missing(), fix)
}

type validated interface {
	EnsureDefaults()
	Validate() error
}

// options tells the template about the options of a queue or of a group. A field is named as in Go.
type options struct {
	t        *testing.T
	command  string
	defaults reflect.Value
	api      protoreflect.FieldDescriptors
	shown    map[string]bool
}

func newOptions(t *testing.T, command string, zero validated, api proto.Message) *options {
	zero.EnsureDefaults()
	return &options{
		t: t, command: command, defaults: reflect.ValueOf(zero).Elem(),
		api: api.ProtoReflect().Descriptor().Fields(), shown: map[string]bool{},
	}
}

// missing lists the fields whose default the page has not shown.
func (o *options) missing() (fields []string) {
	for f := range o.defaults.Type().Fields() {
		if !o.shown[f.Name] {
			fields = append(fields, f.Name)
		}
	}
	return fields
}

// Row returns all cells of an option but the meaning.
func (o *options) Row(field, flag string) string {
	return o.Head(field, flag) + " " + o.valueRange(field) + " |"
}

// Head returns the cells before the range. The page of the command line says which commands have the flag.
func (o *options) Head(field, flag string) string {
	cli := readFile(o.t, pagePath("cli"))
	var verbs []string
	for _, verb := range []string{"create", "configure"} {
		_, section, _ := strings.Cut(cli, "\n## tierq "+o.command+" "+verb+"\n")
		section, _, _ = strings.Cut(section, "\n## ")
		row := regexp.MustCompile("\n\\| `" + flag + "[ `].*").FindString(section)
		if row != "" && !strings.Contains(row, "| refused") { // Configure knows some flags only to explain them.
			verbs = append(verbs, verb)
		}
	}
	require.NotEmpty(o.t, verbs, "tierq %s has no flag %s", o.command, flag)
	name := o.apiField(field).JSONName()
	return fmt.Sprintf("| `%s` | `%s` | %s | %s |", flag, name, strings.Join(verbs, ", "), o.Default(field))
}

func (o *options) apiField(field string) protoreflect.FieldDescriptor {
	for _, f := range all(o.api) {
		if strings.EqualFold(f.JSONName(), field) {
			return f
		}
	}
	require.FailNow(o.t, "the API has no field for "+field)
	return nil
}

// choices lists the values of an enum as the command line spells them.
func (o *options) choices(field string) (names []string) {
	for _, v := range all(o.apiField(field).Enum().Values()) {
		_, name, _ := strings.Cut(string(v.Name()), strings.ToUpper(field)+"_")
		names = append(names, strings.ReplaceAll(strings.ToLower(name), "_", "-"))
	}
	return names
}

// Default is the value that EnsureDefaults gives a field.
func (o *options) Default(field string) string {
	o.shown[field] = true
	switch v := o.defaults.FieldByName(field); {
	case v.Kind() == reflect.Bool:
		return fmt.Sprint(v.Bool())
	case v.Kind() == reflect.Uint8:
		return "`" + o.choices(field)[v.Uint()] + "`"
	case v.IsZero():
		return "none"
	default:
		return formatField(field, v.Uint())
	}
}

func (o *options) valueRange(field string) string {
	switch o.defaults.FieldByName(field).Kind() {
	case reflect.Bool:
		return "true, false"
	case reflect.Uint8:
		return codeList(o.choices(field))
	}
	if low, high := o.bounds(field); high != math.MaxUint64 {
		return formatField(field, low) + " to " + formatField(field, high)
	}
	return "any"
}

// Max is the upper bound of a field.
func (o *options) Max(field string) string {
	_, high := o.bounds(field)
	return formatField(field, high)
}

// bounds reads a field's bounds from what Validate says about the greatest number.
func (o *options) bounds(field string) (low, high uint64) {
	probe := reflect.New(o.defaults.Type())
	probe.Elem().Set(o.defaults)
	probe.Elem().FieldByName(field).SetUint(math.MaxUint64)
	refusal := fmt.Sprint(probe.Interface().(validated).Validate())
	m := regexp.MustCompile(`(?m)^` + field + ` \d+ (.*)`).FindStringSubmatch(refusal)
	if m == nil {
		return 0, math.MaxUint64
	}
	_, err := fmt.Sscanf(m[1], "is not in [%d, %d]", &low, &high)
	require.NoError(o.t, err, refusal)
	return low, high
}

// formatField takes the unit from the field's name.
func formatField(field string, n uint64) string {
	switch {
	case strings.HasSuffix(field, "Ms"):
		return formatMs(n)
	case strings.HasSuffix(field, "Bytes"):
		return formatBytes(n)
	case strings.HasSuffix(field, "FactorPermille"):
		return fmt.Sprint(float64(n) / 1000)
	case strings.HasSuffix(field, "Permille"):
		return fmt.Sprint(float64(n)/10, " %")
	}
	return formatCount(n)
}
