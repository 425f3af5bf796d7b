package option

import (
	"math"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/tierq/tierq/cmd/tierq/internal/cli"
	"github.com/tierq/tierq/internal/definitions"
	"github.com/tierq/tierq/queue"
)

// Flags holds the option flags of a `create` or `configure` command. M is the protobuf message that holds the options,
// *QueueOptions or *GroupConfig. The zero value is ready for Register.
type Flags[M proto.Message] struct {
	flags []optionFlag
	// Values holds the values of the flags that the user has given. Check sets it.
	Values M
}

type optionFlag struct {
	*definitions.Option
	flag *pflag.Flag
	// variable is the pointer in which pflag stores the parsed value.
	variable any
}

// Register adds a flag to c for each option that the command can set. A command named "create" gets the help texts for
// creation, and any other command gets those for a change.
func (f *Flags[M]) Register(c *cobra.Command) {
	for _, o := range InColumnOrder(f.Values) {
		help := o.Help.Configure
		if c.Name() == "create" {
			help = o.Help.Create
		}
		if help != "" {
			variable := defineFlag(c.Flags(), o, help)
			f.flags = append(f.flags, optionFlag{o, c.Flags().Lookup(o.Flag()), variable})
		}
	}
}

// defineFlag defines the flag for option o in set, with a type that fits the option. It returns the pointer in which
// pflag stores the value.
func defineFlag(set *pflag.FlagSet, o *definitions.Option, help string) any {
	switch name, kind := o.Flag(), o.Descriptor().Kind(); {
	case o.Unit == definitions.Millis && o.Descriptor().IsList():
		list := set.DurationSlice(name, nil, help)
		set.Lookup(name).Value = listOrNone{set.Lookup(name).Value}
		return list
	case o.Unit == definitions.Millis || o.Unit == definitions.Lease:
		return set.Duration(name, 0, help)
	case o.Unit == definitions.Filter:
		return set.StringArray(name, nil, help)
	case o.Unit == definitions.Factor:
		return set.Float64(name, 0, help)
	case kind == protoreflect.EnumKind:
		return set.String(name, o.Words()[0], help)
	case kind == protoreflect.StringKind || o.Unit == definitions.Rate:
		return set.String(name, "", help)
	case kind == protoreflect.BoolKind:
		return set.Bool(name, false, help)
	case kind == protoreflect.Uint32Kind:
		return set.Uint32(name, 0, help)
	case kind == protoreflect.Uint64Kind:
		return set.Uint64(name, 0, help)
	}
	panic("BUG: no kind of flag fits the option " + o.Field)
}

// listOrNone wraps the value of a list flag, so that an empty text sets an empty list, as in --delays "".
type listOrNone struct{ pflag.Value }

func (l listOrNone) Set(text string) error {
	if text == "" {
		return l.Value.(pflag.SliceValue).Replace(nil)
	}
	return l.Value.Set(text)
}

// Check parses the flags that the user has given into f.Values. It returns a usage error for a value that no host would
// accept.
func (f *Flags[M]) Check() error {
	f.Values = f.Values.ProtoReflect().New().Interface().(M)
	for _, o := range f.flags {
		if !o.flag.Changed {
			continue
		}
		value, err := f.read(o)
		if err == nil {
			if err = o.Set(f.Values, value); err != nil && o.Unit == definitions.Rate {
				err = cli.Usagef("--%s %v", o.Flag(), err)
			}
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// read validates a flag's value, and converts it to the type that Option.Set expects.
func (f *Flags[M]) read(o optionFlag) (any, error) {
	switch v := o.variable.(type) {
	case *time.Duration:
		if o.Unit == definitions.Lease && (*v < 0 || *v > queue.MaxLeaseMs*time.Millisecond) {
			return nil, cli.Usagef("%s must be 0 to 12h", f.named(o.Unit))
		}
		if *v < 0 {
			return nil, cli.Usagef("%s cannot be negative", f.named(o.Unit))
		}
		return v.Truncate(time.Millisecond), nil
	case *[]time.Duration:
		var list []time.Duration
		for _, d := range *v {
			if d < 0 {
				return nil, cli.Usagef("--%s %s: a delay cannot be negative", o.Flag(), d)
			}
			list = append(list, d.Truncate(time.Millisecond))
		}
		return list, nil
	case *[]string:
		_, err := cli.ParseFilter(*v)
		return *v, err
	case *float64:
		return f.thousandths(*v, 1000)
	case *uint32:
		if o.Unit == definitions.Percent {
			return f.thousandths(float64(*v), 10)
		}
	case *string:
		if words := o.Words(); words != nil && !slices.Contains(words, *v) {
			return nil, cli.Usagef("--%s %q: must be %s", o.Flag(), *v, strings.Join(words, " or "))
		}
	}
	return reflect.ValueOf(o.variable).Elem().Interface(), nil
}

// thousandths converts a factor or a percentage to the thousandths that the API uses. scale is 1000 for a factor, and
// 10 for a percentage.
func (f *Flags[M]) thousandths(n, scale float64) (any, error) {
	if !(n >= 0 && n <= 100) {
		return nil, cli.Usagef("%s must be 1 to 100, and %s 0 to 100",
			f.named(definitions.Factor), f.named(definitions.Percent))
	}
	return uint32(math.Round(n * scale)), nil
}

// The method named returns the names of the single-valued flags that have the given unit, for an error message, as in
// "--a, --b and --c".
func (f *Flags[M]) named(unit definitions.Unit) string {
	var names []string
	for _, o := range f.flags {
		if o.Unit == unit && !o.Descriptor().IsList() {
			names = append(names, "--"+o.Flag())
		}
	}
	if last := len(names) - 1; last > 0 {
		return strings.Join(names[:last], ", ") + " and " + names[last]
	}
	return strings.Join(names, "")
}

// The method given reports whether the user has given the flag for an option. The argument is the option's name in the
// API, such as "backoff_cap_ms".
func (f *Flags[M]) given(field string) bool {
	return slices.ContainsFunc(f.flags, func(o optionFlag) bool { return o.Field == field && o.flag.Changed })
}

// Apply copies the options whose flags were given into m, and leaves the other options unchanged. Call Check first.
func (f *Flags[M]) Apply(m M) {
	for _, o := range f.flags {
		if o.flag.Changed {
			o.Clear(m)
		}
	}
	proto.Merge(m, f.Values)
}
