package yamlfile

import (
	"fmt"
	"reflect"

	"gopkg.in/yaml.v3"
)

// isPairs reports whether n writes a list of structs with the keys name and value as one mapping, {a: 1, b: 2}. A
// mapping that has a key of the struct, or merges another mapping, is one item of the list.
func isPairs(n *yaml.Node, list reflect.Value) bool {
	if n.Kind != yaml.MappingNode || list.Type().Elem().Kind() != reflect.Struct {
		return false
	}
	item := reflect.New(list.Type().Elem()).Elem()
	if !fieldOf(item, "name").IsValid() || !fieldOf(item, "value").IsValid() {
		return false
	}
	for i := 0; i < len(n.Content); i += 2 {
		if k := resolve(n.Content[i]); k.ShortTag() == "!!merge" || fieldOf(item, k.Value).IsValid() {
			return false
		}
	}
	return true
}

// pairs reads each entry of a mapping as an item with that name and value. A name may begin with "x-", as those of
// headers do.
func (d *decoder) pairs(n *yaml.Node, key string, out reflect.Value) {
	out.Set(reflect.MakeSlice(out.Type(), 0, 0))
	lines := map[string]int{}
	for i := 0; i < len(n.Content) && d.countItem(n.Content[i]); i += 2 {
		k, v := n.Content[i], n.Content[i+1]
		item, itemKey := reflect.New(out.Type().Elem()).Elem(), fmt.Sprintf("%s[%d]", key, out.Len())
		d.places[itemKey] = place{line: int32(k.Line)}
		d.value(k, itemKey+".name", k.Line, fieldOf(item, "name"))
		d.value(v, itemKey+".value", k.Line, fieldOf(item, "value"))
		name := fieldOf(item, "name").String()
		if first := lines[name]; first != 0 {
			d.note(Wrong, k.Line, itemKey, fmt.Sprintf("%.80q is already defined at line %d: keep one", name, first))
		}
		lines[name] = k.Line
		out.Set(reflect.Append(out, item))
	}
}
