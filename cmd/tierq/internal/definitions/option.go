package definitions

import (
	"cmp"
	"fmt"
	"reflect"
	"regexp"
	"strconv"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/tierq/tierq/node/notation"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

// option ties a key of the file to a field of the protocol.
type option struct {
	key   string
	index int // of the field in the spec
	field protoreflect.FieldDescriptor
}

// options lists the options of each message of the protocol.
var options = map[protoreflect.MessageDescriptor][]option{}

func init() {
	for m, spec := range map[proto.Message]any{
		&tierqv1.Tenant{}: tenantSpec{}, &tierqv1.QueueOptions{}: queueSpec{}, &tierqv1.GroupConfig{}: groupSpec{},
	} {
		message := m.ProtoReflect().Descriptor()
		for f := range reflect.TypeOf(spec).Fields() {
			if name := protoreflect.Name(f.Tag.Get("api")); name != "" {
				options[message] = append(options[message],
					option{f.Tag.Get("yaml"), f.Index[0], message.Fields().ByName(name)})
			}
		}
	}
}

func optionsOf(m proto.Message) []option { return options[m.ProtoReflect().Descriptor()] }

// given returns the value in a spec, and whether the file names the option.
func (o option) given(spec any) (any, bool) {
	v := reflect.ValueOf(spec).Elem().Field(o.index)
	if v.IsNil() {
		return nil, false
	}
	return reflect.Indirect(v).Interface(), true
}

// overlay sets in m the options that spec names, zeros too. key is where spec stands in the file.
func (f *File) overlay(key string, spec any, m proto.Message) {
	for _, o := range optionsOf(m) {
		if given, ok := o.given(spec); ok {
			if err := o.set(m.ProtoReflect(), given); err != nil {
				f.refuse(key+"."+o.key, "%v", err)
			}
		}
	}
}

func (o option) set(m protoreflect.Message, given any) (err error) {
	switch v := given.(type) {
	case []time.Duration:
		m.Clear(o.field)
		for _, d := range v {
			ms, err := millis(d)
			if err != nil {
				return err
			}
			m.Mutable(o.field).List().Append(protoreflect.ValueOfUint64(ms))
		}
		return nil
	case time.Duration:
		given, err = millis(v)
	case string:
		given, err = o.parse(v)
	}
	if err == nil {
		m.Set(o.field, protoreflect.ValueOf(given))
	}
	return err
}

func millis(d time.Duration) (uint64, error) {
	if d < 0 || d%time.Millisecond != 0 {
		return 0, fmt.Errorf("%v: write whole milliseconds from 0 on", d)
	}
	return uint64(d.Milliseconds()), nil
}

var (
	factorPattern  = regexp.MustCompile(`^\d{1,5}(\.\d{1,3})?$`)
	percentPattern = regexp.MustCompile(`^([1-9]\d{0,4}(\.\d)?|0) ?%?$|^0\.\d ?%$`)
)

// parse reads the options that the file has as text.
func (o option) parse(text string) (any, error) {
	thousandths := func(scale float64) uint32 {
		n, _ := strconv.ParseFloat(strings.TrimRight(text, " %"), 64) // A pattern has checked the text.
		return uint32(n*scale + 0.5)
	}
	switch {
	case o.key == "backoff_factor" && factorPattern.MatchString(text):
		return thousandths(1000), nil
	case o.key == "backoff_factor":
		return nil, fmt.Errorf("%.40q: write a number from 1 to 100, with at most three decimals", text)
	case o.key == "jitter" && percentPattern.MatchString(text):
		return thousandths(10), nil
	case o.key == "jitter":
		return nil, fmt.Errorf("%.40q: write percent, such as 10%% or 0.5%%", text)
	case o.field.Enum() == nil:
		return text, nil
	}
	var words []string
	for i := range o.field.Enum().Values().Len() {
		value := o.field.Enum().Values().Get(i)
		if words = append(words, o.word(value)); words[i] == text {
			return value.Number(), nil
		}
	}
	return nil, fmt.Errorf("%.40q: write %s", text, strings.Join(words, " or "))
}

// word turns OVERFLOW_DROP_OLDEST into drop-oldest.
func (o option) word(value protoreflect.EnumValueDescriptor) string {
	_, word, _ := strings.Cut(strings.ToLower(string(value.Name())), string(o.field.Name())+"_")
	return strings.ReplaceAll(word, "_", "-")
}

// text writes the option's value in m as the file has it. Different values have different texts.
func (o option) text(m proto.Message) string {
	switch v := m.ProtoReflect().Get(o.field); {
	case o.field.IsList():
		return "[" + strings.Join(o.items(m), ", ") + "]"
	case o.field.Enum() != nil && o.field.Enum().Values().ByNumber(v.Enum()) != nil:
		return o.word(o.field.Enum().Values().ByNumber(v.Enum()))
	case o.field.Kind() == protoreflect.Uint32Kind || o.field.Kind() == protoreflect.Uint64Kind:
		return o.number(v.Uint())
	default:
		return v.String()
	}
}

func (o option) items(m proto.Message) (texts []string) {
	list := m.ProtoReflect().Get(o.field).List()
	for i := range list.Len() {
		texts = append(texts, o.number(list.Get(i).Uint()))
	}
	return texts
}

// number writes n in the option's unit.
func (o option) number(n uint64) string {
	switch name := string(o.field.Name()); {
	case n == 0:
	case strings.HasSuffix(name, "_ms"):
		return notation.FormatDuration(time.Duration(n) * time.Millisecond)
	case strings.HasSuffix(name, "_bytes"):
		return notation.FormatSize(n)
	case o.key == "backoff_factor":
		return strconv.FormatFloat(float64(n)/1000, 'f', -1, 64)
	case o.key == "jitter":
		return strconv.FormatFloat(float64(n)/10, 'f', -1, 64) + "%"
	}
	return strconv.FormatUint(n, 10)
}

// differences lists the options in which two messages of one type differ.
func differences(have, want proto.Message) (ds []Difference) {
	for _, o := range optionsOf(want) {
		if from, to := o.text(have), o.text(want); from != to {
			ds = append(ds, Difference{Option: o.key, Old: &from, New: to})
		}
	}
	return ds
}

// The hosts' check of options names the fields of package queue, and counts in bytes and milliseconds.
var (
	goName   = regexp.MustCompile(`\b[A-Z][A-Za-z]+\b`)
	inBounds = regexp.MustCompile(`^[A-Za-z]+(?:\[\d+\])? (\d+) is not in \[(\d+), (\d+)\]$`)
)

// refuseOptions notes in the file's words what the hosts' check has found in m.
func (f *File) refuseOptions(key string, m proto.Message, err error) {
	if err == nil {
		return
	}
	for line := range strings.SplitSeq(err.Error(), "\n") {
		var first *option
		text := goName.ReplaceAllStringFunc(line, func(name string) string {
			for _, o := range optionsOf(m) {
				if strings.EqualFold(name, strings.ReplaceAll(string(o.field.Name()), "_", "")) {
					first = cmp.Or(first, &o)
					return o.key
				}
			}
			return name
		})
		if first == nil {
			f.refuse(key, "%s", text)
			continue
		}
		if n := inBounds.FindStringSubmatch(line); n != nil {
			show := func(digits string) string {
				n, _ := strconv.ParseUint(digits, 10, 64)
				return first.number(n)
			}
			text = fmt.Sprintf("%s: write %s to %s", show(n[1]), show(n[2]), show(n[3]))
		}
		f.refuse(key+"."+first.key, "%s", text)
	}
}
