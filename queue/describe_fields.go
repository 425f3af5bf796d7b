package queue

import (
	"fmt"
	"reflect"
	"regexp"
	"strings"
)

// describeFields writes the fields of a decoded record that are not zero, as name=value. It uses reflection, so that a
// field which a record gains cannot be forgotten.
func describeFields(record any) string { return fieldsText(reflect.ValueOf(record)) }

// wordEnd finds where a Go name needs an underscore: "MaxBytes", "TTLMs".
var wordEnd = regexp.MustCompile(`([a-z])([A-Z])|([A-Z])([A-Z][a-z])`)

func fieldsText(v reflect.Value) string {
	var parts []string
	for i := 0; i < v.NumField(); i++ {
		switch field, x := v.Type().Field(i), v.Field(i); {
		case x.IsZero(), x.Kind() == reflect.Slice && x.Len() == 0:
		case field.Anonymous:
			parts = append(parts, fieldsText(x))
		default:
			name := strings.ToLower(wordEnd.ReplaceAllString(field.Name, "${1}${3}_${2}${4}"))
			parts = append(parts, name+"="+fieldText(x))
		}
	}
	return strings.Join(parts, " ")
}

func fieldText(v reflect.Value) string {
	switch {
	case v.Type() == reflect.TypeFor[Address]():
		return Address(v.Uint()).String()
	case v.CanUint():
		return fmt.Sprint(v.Uint())
	case v.Kind() == reflect.String:
		return describeText([]byte(v.String()))
	case v.Type() == reflect.TypeFor[[]byte]():
		return describeText(v.Bytes())
	case v.Kind() == reflect.Struct:
		return "{" + fieldsText(v) + "}"
	case v.Kind() == reflect.Slice:
		items := make([]string, min(v.Len(), maxDescribedBytes/2)) // the line has no room for more
		for i := range items {
			items[i] = fieldText(v.Index(i))
		}
		return "[" + strings.Join(items, " ") + "]"
	}
	return fmt.Sprint(v)
}
