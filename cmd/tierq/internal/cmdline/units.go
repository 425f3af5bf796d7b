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

// withUnits is the value of a duration, size or count flag. It takes whatever pflag's own value takes, and also the
// spellings of package notation. The flag keeps its type in the help.
type withUnits struct {
	pflag.Value
	// plain rewrites one value as pflag wants it.
	plain func(string) (string, error)
}

// acceptUnits wraps the value of a duration or integer flag. The flag's name says what an integer counts.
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
		f.DefValue = "0" // The help leaves a zero default out, but pflag knows "0s" only for its own type.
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
