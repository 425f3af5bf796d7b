package definitions

import (
	"errors"
	"fmt"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/tierq/tierq/node/notation"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/code"
)

// fileType is the type into which the file's reader decodes the option. Its zero value is a key that is left out.
func (o *Option) fileType() reflect.Type {
	switch {
	case o.field.IsList():
		return reflect.TypeFor[[]time.Duration]()
	case o.Unit == Filter:
		return reflect.TypeFor[[]string]()
	case o.Unit == Millis || o.Unit == Lease:
		return reflect.TypeFor[*time.Duration]()
	case o.Unit == Factor || o.Unit == Percent || o.Unit == Rate || o.field.Enum() != nil:
		return reflect.TypeFor[*string]()
	}
	return reflect.PointerTo(reflect.TypeOf(o.field.Default().Interface()))
}

// Set sets the option in a message. given has the field's own type, or is a duration, a list of durations, the
// clauses of a filter, or a text as the file has it.
func (o *Option) Set(in proto.Message, given any) (err error) {
	m := o.holder(in)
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
	case []string: // An empty filter stays in the message, so a host removes the group's.
		filter, err := tierqv1.ParseFilter(v...)
		if err != nil {
			return errors.New(strings.TrimLeft(strings.TrimPrefix(code.Of(err).Text, "filter"), ": "))
		}
		given = filter.ProtoReflect()
	case time.Duration:
		given, err = millis(v)
	case string:
		given, err = o.parse(v)
	}
	switch {
	case err != nil:
	case given == nil:
		m.Clear(o.field)
	default:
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

// parse reads the options that the file has as text. It returns nil for a rate that is no limit.
func (o *Option) parse(text string) (any, error) {
	thousandths := func(scale float64) uint32 {
		n, _ := strconv.ParseFloat(strings.TrimRight(text, " %"), 64) // A pattern has checked the text.
		return uint32(n*scale + 0.5)
	}
	switch {
	case o.Unit == Rate:
		r, err := notation.ParseRate(text)
		if r.Count == 0 {
			return nil, err
		}
		rate := &tierqv1.Rate{Count: r.Count, PeriodMs: uint64(r.Period.Milliseconds()), Burst: r.Burst}
		return rate.ProtoReflect(), nil
	case o.Unit == Factor && factorPattern.MatchString(text):
		return thousandths(1000), nil
	case o.Unit == Factor:
		return nil, fmt.Errorf("%.40q: write a number from 1 to 100, with at most three decimals", text)
	case o.Unit == Percent && percentPattern.MatchString(text):
		return thousandths(10), nil
	case o.Unit == Percent:
		return nil, fmt.Errorf("%.40q: write percent, such as 10%% or 0.5%%", text)
	case o.field.Enum() == nil:
		return text, nil
	}
	if at := slices.Index(o.Words(), text); at >= 0 {
		return o.field.Enum().Values().Get(at).Number(), nil
	}
	return nil, fmt.Errorf("%.40q: write %s", text, strings.Join(o.Words(), " or "))
}

// Words lists the values of a choice, the default first; nil for any other option.
func (o *Option) Words() (words []string) {
	if enum := o.field.Enum(); enum != nil {
		for i := range enum.Values().Len() {
			words = append(words, o.word(enum.Values().Get(i)))
		}
	}
	return words
}

// word turns OVERFLOW_DROP_OLDEST into drop-oldest.
func (o *Option) word(value protoreflect.EnumValueDescriptor) string {
	_, word, _ := strings.Cut(strings.ToLower(string(value.Name())), o.Field+"_")
	return strings.ReplaceAll(word, "_", "-")
}

// Text writes the option's value in m as the file has it. Different values have different texts.
func (o *Option) Text(m proto.Message) string {
	switch v := o.Get(m); {
	case o.Unit == Rate:
		return v.Message().Interface().(*tierqv1.Rate).Text()
	case o.Unit == Filter:
		return fmt.Sprintf("%q", v.Message().Interface().(*tierqv1.Filter).Lines())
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

func (o *Option) items(m proto.Message) (texts []string) {
	list := o.Get(m).List()
	for i := range list.Len() {
		texts = append(texts, o.number(list.Get(i).Uint()))
	}
	return texts
}

// number writes n in the option's unit.
func (o *Option) number(n uint64) string {
	switch {
	case n == 0:
	case o.Unit == Millis || o.Unit == Lease:
		return notation.FormatDuration(time.Duration(n) * time.Millisecond)
	case o.Unit == Bytes:
		return notation.FormatSize(n)
	case o.Unit == Factor:
		return strconv.FormatFloat(float64(n)/1000, 'f', -1, 64)
	case o.Unit == Percent:
		return strconv.FormatFloat(float64(n)/10, 'f', -1, 64) + "%"
	}
	return strconv.FormatUint(n, 10)
}

// differences lists the options in which two messages of one type differ.
func differences(have, want proto.Message) (ds []Difference) {
	for _, o := range OptionsOf(want) {
		if from, to := o.Text(have), o.Text(want); from != to {
			ds = append(ds, Difference{Option: o.Key, Old: &from, New: to})
		}
	}
	return ds
}
