package yamlfile

import (
	"errors"
	"fmt"
	"math"
	"reflect"
	"regexp"
	"strings"
	"time"

	"gopkg.in/yaml.v3"

	"github.com/tierq/tierq/node/notation"
)

// scalar reads one value. A value that variables leave empty counts as left out.
func (d *decoder) scalar(n *yaml.Node, key string, out reflect.Value) {
	written := n.Value
	if n.Decode(&written) != nil {
		d.Notef(Wrong, key, "the value does not fit its tag %.40q: remove the tag", n.Tag)
		return
	}
	written = d.unmask(written)
	text, err := expand(written, d.format.LookupEnv)
	switch {
	case !d.charge(n.Line, max(len(text)-len(written), 0)/bytesPerValue):
	case err != nil && out.Kind() == reflect.String:
		out.SetString(written)
		d.Notef(Unset, key, "%v", err)
	case err != nil:
		d.Notef(Wrong, key, "%v", err)
	case text == "" && written != "":
		d.places[key] = place{line: d.places[key].line, text: written, null: true}
	case d.yamlNumber(n, key, out):
	default:
		if err := set(out, key, text); err != nil {
			d.Notef(Wrong, key, "%v", err)
		}
	}
}

var durationType = reflect.TypeFor[time.Duration]()

func isInteger(v reflect.Value) bool { return (v.CanInt() || v.CanUint()) && v.Type() != durationType }

var (
	// octal matches a leading zero that changes the value, or that does so in some versions of YAML.
	octal = regexp.MustCompile(`^\+?0[0_]*([1-7][0-9_]+|[89][0-9_]*)$`)
	// thousands matches a point that may separate thousands.
	thousands = regexp.MustCompile(`^\d{1,3}\.\d{3}$`)
)

const octalFix = "has a leading zero, which may mean an octal number: remove the zero"

// yamlNumber reads what package yaml takes for a number that fits out, and reports whether n is such a number.
func (d *decoder) yamlNumber(n *yaml.Node, key string, out reflect.Value) bool {
	var exact float64
	if !isInteger(out) || n.Decode(&exact) != nil || n.Decode(out.Addr().Interface()) != nil {
		return false
	}
	switch isFloat := n.ShortTag() == "!!float"; {
	case isFloat && (exact != math.Trunc(exact) || thousands.MatchString(n.Value)):
		d.Notef(Ambiguous, key, "%.40s is not a whole number, and YAML reads it as %v: write a whole number%s",
			n.Value, out, unitHint(key))
	case isFloat && (exact < 0 || exact >= math.MaxInt64):
		d.Notef(Ambiguous, key, "%.40s is out of range, and YAML reads it as %v: write a whole number", n.Value, out)
	case octal.MatchString(n.Value):
		d.Notef(Ambiguous, key, "%.40s, which YAML reads as %v, %s", n.Value, out, octalFix)
	}
	return true
}

func lastName(key string) string { return key[strings.LastIndexByte(key, '.')+1:] }

func unitHint(key string) string {
	if strings.Contains(lastName(key), "bytes") {
		return ", or add a unit as in 1.5GiB"
	}
	return ""
}

var booleans = map[string]bool{
	"true": true, "yes": true, "y": true, "on": true, "1": true,
	"false": false, "no": false, "n": false, "off": false, "0": false,
}

func set(out reflect.Value, key, text string) error {
	switch trimmed := strings.TrimSpace(text); {
	case out.Kind() == reflect.String:
		out.SetString(text)
	case out.Kind() == reflect.Bool:
		b, ok := booleans[strings.ToLower(trimmed)]
		if !ok {
			return fmt.Errorf("%.40q: write true or false", text)
		}
		out.SetBool(b)
	case out.Type() == durationType:
		d, err := notation.ParseDuration(trimmed)
		out.SetInt(int64(d))
		return err
	case isInteger(out):
		return setInteger(out, key, trimmed)
	default:
		panic("BUG: yamlfile cannot read a " + out.Type().String())
	}
	return nil
}

func setInteger(out reflect.Value, key, text string) error {
	most := uint64(math.MaxUint64) >> (64 - out.Type().Bits())
	if out.CanInt() {
		most >>= 1
	}
	switch n, err := notation.ParseNumber(lastName(key), text); {
	case octal.MatchString(text):
		return fmt.Errorf("%.40q %s", text, octalFix)
	case errors.Is(err, notation.ErrRange) || n > most:
		return fmt.Errorf("%.40q is too large: write at most %d", text, most)
	case err != nil:
		return err
	case out.CanInt():
		out.SetInt(int64(n))
	default:
		out.SetUint(n)
	}
	return nil
}
