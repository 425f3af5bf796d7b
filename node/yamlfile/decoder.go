package yamlfile

import (
	"fmt"
	"reflect"
	"strings"

	"gopkg.in/yaml.v3"
)

const (
	unknownKey = "unknown key "
	// ownKey begins a key that the file's author keeps for anchors or for other tools.
	ownKey = "x-"
)

// decoder walks a document and a struct side by side.
type decoder struct {
	*File
	format Format
	masked bool // the text was parsed after maskVariables

	values, items int  // that are counted against the bounds
	ended         bool // a bound is passed
	shared        bool // the walk is at or below an anchor
}

func resolve(n *yaml.Node) *yaml.Node {
	if n.Kind == yaml.AliasNode {
		return n.Alias
	}
	return n
}

func isNull(n *yaml.Node) bool { return n.Kind == yaml.ScalarNode && n.ShortTag() == "!!null" }

// value reads n, which is written at line, into out.
func (d *decoder) value(n *yaml.Node, key string, line int, out reflect.Value) {
	n, leave := d.enter(n)
	defer leave()
	if !d.step(n) {
		return
	}
	d.places[key] = place{line: int32(line), text: d.unmask(n.Value), null: isNull(n)}
	d.read(n, key, line, out)
}

func (d *decoder) read(n *yaml.Node, key string, line int, out reflect.Value) {
	switch kind := out.Kind(); {
	case isNull(n):
	case kind == reflect.Pointer:
		out.Set(reflect.New(out.Type().Elem()))
		d.read(n, key, line, out.Elem())
		if d.places[key].null {
			out.SetZero()
		}
	case kind == reflect.Slice && isPairs(n, out):
		d.pairs(n, key, out)
	case kind == reflect.Slice:
		d.list(n, key, out)
	case kind == reflect.Struct && n.Kind == yaml.MappingNode:
		d.mapping(n, key, out, map[string]bool{}, 0)
	case kind == reflect.Struct && key == "":
		d.note(Wrong, line, "", "not a YAML mapping of known keys: write lines like `key: value`; "+
			d.format.Page+" lists the keys")
	case kind == reflect.Struct:
		d.Notef(Wrong, key, "use a mapping with keys such as `%s`", keyOf(out.Type().Field(0)))
	case n.Kind != yaml.ScalarNode:
		d.Notef(Wrong, key, "write one value, not a list or a mapping; quote a text that begins with [ or {")
	default:
		d.scalar(n, key, out)
	}
}

// list takes one value for a list of that value. It leaves out null items.
func (d *decoder) list(n *yaml.Node, key string, out reflect.Value) {
	items := n.Content
	if n.Kind != yaml.SequenceNode {
		items = []*yaml.Node{n}
	}
	out.Set(reflect.MakeSlice(out.Type(), 0, 0))
	for i, item := range items {
		if !d.goesOn() || resolve(item).Kind == yaml.MappingNode && !d.countItem(item) {
			return
		}
		if !d.shared {
			items[i] = nil // The tree shrinks while the result grows.
		}
		v, itemKey := reflect.New(out.Type().Elem()).Elem(), fmt.Sprintf("%s[%d]", key, out.Len())
		d.value(item, itemKey, item.Line, v)
		if _, set := d.Written(itemKey); set {
			out.Set(reflect.Append(out, v))
		}
	}
}

// mapping reads the keys that are not done yet, and then those of the mappings that n merges.
func (d *decoder) mapping(n *yaml.Node, path string, out reflect.Value, done map[string]bool, depth int) {
	lines := map[string]int{}
	var merged *yaml.Node
	for i := 0; i < len(n.Content); i += 2 {
		k, line, v := n.Content[i], n.Content[i].Line, n.Content[i+1]
		k, leave := d.enter(k)
		goesOn := d.step(k)
		if leave(); !goesOn {
			return
		}
		name := d.unmask(k.Value)
		if strings.HasPrefix(name, ownKey) {
			continue
		}
		key := strings.TrimPrefix(path+"."+name, ".")
		switch field := fieldOf(out, name); {
		case isNull(k):
		case !field.IsValid() && k.ShortTag() != "!!merge":
			d.noteUnknown(name, key, line, out)
		case lines[name] != 0:
			d.note(Wrong, line, key, fmt.Sprintf("the key is already defined at line %d: keep one", lines[name]))
		case !field.IsValid():
			merged = v
		case !done[name]:
			done[name] = true
			d.value(v, key, line, field)
		}
		lines[name] = line
	}
	if merged != nil {
		d.merge(merged, path, out, done, depth+1)
	}
}

func (d *decoder) merge(n *yaml.Node, path string, out reflect.Value, done map[string]bool, depth int) {
	n, leave := d.enter(n)
	defer leave()
	sources := n.Content
	if n.Kind != yaml.SequenceNode {
		sources = []*yaml.Node{n}
	}
	for _, source := range sources {
		if !d.mergeOne(source, path, out, done, depth) {
			return
		}
	}
}

func (d *decoder) mergeOne(n *yaml.Node, path string, out reflect.Value, done map[string]bool, depth int) bool {
	n, leave := d.enter(n)
	defer leave()
	if !d.step(n) {
		return false
	}
	if n.Kind != yaml.MappingNode || depth > maxMerges {
		d.note(Wrong, n.Line, path, fmt.Sprintf("`<<` takes mappings, nested at most %d deep", maxMerges))
		return false
	}
	d.mapping(n, path, out, done, depth)
	return true
}

// keyOf returns the key of a field; "" if the file cannot set it.
func keyOf(f reflect.StructField) string {
	if key, _, _ := strings.Cut(f.Tag.Get("yaml"), ","); f.IsExported() && key != "-" {
		return key
	}
	return ""
}

// moreKeys is a pointer to a struct that has keys beside those of its fields.
type moreKeys interface {
	YAMLKeys() []string
	// YAMLValue returns a pointer to the variable of a key, the same at each call; nil for an unknown key.
	YAMLValue(key string) any
}

func keysOf(v reflect.Value) (keys []string) {
	for f := range v.Type().Fields() {
		if key := keyOf(f); key != "" {
			keys = append(keys, key)
		}
	}
	if more, ok := v.Addr().Interface().(moreKeys); ok {
		keys = append(keys, more.YAMLKeys()...)
	}
	return keys
}

func fieldOf(v reflect.Value, key string) reflect.Value {
	for i := range v.NumField() {
		if key != "" && keyOf(v.Type().Field(i)) == key {
			return v.Field(i)
		}
	}
	if more, ok := v.Addr().Interface().(moreKeys); ok {
		return reflect.Indirect(reflect.ValueOf(more.YAMLValue(key)))
	}
	return reflect.Value{}
}

var separators = strings.NewReplacer("_", "", "-", "", " ", "")

func (d *decoder) noteUnknown(name, key string, line int, in reflect.Value) {
	fix := fmt.Sprintf("remove it or correct its name (%s lists the keys)", d.format.Page)
	for _, known := range keysOf(in) {
		if strings.EqualFold(separators.Replace(name), separators.Replace(known)) {
			fix = "write " + known
		} else if outer, _, dotted := strings.Cut(name, "."); dotted && outer == known {
			fix = fmt.Sprintf("indent the rest of the key below `%s:`", known)
		}
	}
	d.Findings = append(d.Findings, Finding{
		Line: line, Key: fmt.Sprintf("%.200s", key),
		Text: fmt.Sprintf("%s%.80q at line %d: %s", unknownKey, name, line, fix),
	})
}
