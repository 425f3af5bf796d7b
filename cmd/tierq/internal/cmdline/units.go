package cmdline

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/tierq/tierq/node/notation"
)

// WrapFlags makes the flags of c accept more spellings: choices in any case, and numbers and durations with units such
// as 10GiB or 7d.
func WrapFlags(c *cobra.Command) {
	c.Flags().VisitAll(acceptAnyCase)
	c.Flags().VisitAll(acceptUnits)
	c.PersistentFlags().VisitAll(acceptUnits)
}

// withUnits wraps the value of a duration, size or count flag. It accepts everything that pflag's own value accepts,
// and also the forms of package notation, such as 7d or 10GiB. The help still shows the flag's original type.
type withUnits struct {
	pflag.Value
	// The function plain converts one value with a unit to the form that pflag can parse.
	plain func(string) (string, error)
}

// acceptUnits makes f accept units if it is a duration or integer flag. For an integer, the flag's name determines the
// allowed units, such as sizes for --max-bytes.
func acceptUnits(f *pflag.Flag) {
	if _, done := f.Value.(withUnits); done {
		return
	}
	switch kind := strings.TrimSuffix(f.Value.Type(), "Slice"); {
	case kind == "duration":
		f.Value = withUnits{f.Value, plainDuration}
	case !strings.HasPrefix(kind, "int") && !strings.HasPrefix(kind, "uint"):
		return
	default:
		f.Value = withUnits{f.Value, plainNumber(f.Name)}
	}
	if f.DefValue == "0s" {
		f.DefValue = "0" // The help should not show a zero default, but pflag hides "0s" only for its own type.
	}
}

func plainDuration(text string) (string, error) {
	d, err := notation.ParseDuration(text)
	return d.String(), err
}

func plainNumber(flag string) func(string) (string, error) {
	return func(text string) (string, error) {
		n, err := notation.ParseNumber(flag, text)
		return strconv.FormatUint(n, 10), err
	}
}

// Set implements pflag.Value.
func (v withUnits) Set(text string) (err error) {
	if v.Value.Set(text) == nil {
		return nil
	}
	items := []string{text}
	if strings.HasSuffix(v.Type(), "Slice") {
		items = strings.Split(text, ",")
	}
	for i := range items {
		if items[i], err = v.plain(items[i]); err != nil {
			return err
		}
	}
	if v.Value.Set(strings.Join(items, ",")) != nil {
		return fmt.Errorf("%.40q is too large for this flag", text)
	}
	return nil
}
