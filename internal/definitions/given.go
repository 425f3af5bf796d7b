package definitions

import (
	"reflect"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"
)

// given holds the options of the message M that one definition names. An option that is left out takes no memory.
type given[M proto.Message] struct{ keys []givenKey }

type givenKey struct {
	option *Option
	// variable points to a value of the option's fileType.
	variable any
}

func (*given[M]) table() []*Option { return OptionsOf(*new(M)) }

// YAMLKeys tells package yamlfile the keys of the options.
func (g *given[M]) YAMLKeys() (keys []string) {
	for _, o := range g.table() {
		keys = append(keys, o.Key)
	}
	return keys
}

// YAMLValue gives package yamlfile the variable of a key; nil if no option has that key.
func (g *given[M]) YAMLValue(key string) any {
	for _, k := range g.keys {
		if k.option.Key == key {
			return k.variable
		}
	}
	for _, o := range g.table() {
		if o.Key == key {
			variable := reflect.New(o.fileType()).Interface()
			g.keys = append(g.keys, givenKey{o, variable})
			return variable
		}
	}
	return nil
}

// value returns what the file says about a field of the protocol; nil if the key is left out or null. A choice is in
// lower case.
func (g *given[M]) value(field string) any {
	at := slices.IndexFunc(g.keys, func(k givenKey) bool { return k.option.Field == field })
	if at < 0 {
		return nil
	}
	switch v := reflect.ValueOf(g.keys[at].variable).Elem(); {
	case v.IsNil():
		return nil
	case g.keys[at].option.field.Enum() != nil:
		return strings.ToLower(v.Elem().String())
	default:
		return reflect.Indirect(v).Interface()
	}
}

// overlay sets in m the options that spec names, zeros too. key is where spec stands in the file.
func (f *File) overlay(key string, spec interface{ value(field string) any }, m proto.Message) {
	for _, o := range OptionsOf(m) {
		if v := spec.value(o.Field); v != nil {
			if err := o.Set(m, v); err != nil {
				f.refuse(key+"."+o.Key, "%v", err)
			}
		}
	}
}
