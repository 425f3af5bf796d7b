package node

import (
	"errors"
	"fmt"
	"reflect"
	"strconv"
	"strings"

	"github.com/tierq/tierq/node/internal/address"
)

// optionError refuses a field of Config, SingleOptions or DevConfig. Its text names fields.
type optionError struct {
	text      string
	withFlags string // the same for a user of the command
}

func (e *optionError) Error() string { return e.text }

// WithFlags rewords a refusal of SingleOptions or DevConfig, so that it names the flags of `tierq serve --single` and
// `tierq dev` in place of fields. Any other error is returned as it is.
func WithFlags(err error) error {
	if e, ok := errors.AsType[*optionError](err); ok {
		return errors.New(e.withFlags)
	}
	return err
}

// checkListenOptions checks the fields API and Admin of a type that describes hosts without a file. who is such a host
// in a sentence.
func checkListenOptions(typ, api, admin string, insecure bool, who string) error {
	for _, l := range []keyedAddress{{"API", api}, {"Admin", admin}} {
		field, flag := typ+"."+l.key+": ", "--"+strings.ToLower(l.key)+": "
		switch _, err := strconv.ParseUint(portOf(l.addr), 10, 16); {
		case l.key == "Admin" && l.addr == "off":
		case err != nil:
			problem := fmt.Sprintf("%q is not HOST:PORT: write an address like %s", l.addr, devAPI)
			return &optionError{field + problem, flag + problem}
		case !insecure && !address.Loopback(l.addr):
			problem := fmt.Sprintf("%s is not a loopback address, and %s has neither TLS nor tokens: ", l.addr, who)
			const effect = " to let in everybody who reaches that port"
			return &optionError{field + problem + "set Insecure" + effect, flag + problem + "add --insecure" + effect}
		}
	}
	if bothLoopbacks(api) == bothLoopbacks(admin) && !anyPort(api) {
		const fix = " too: give each its own port"
		return &optionError{typ + ".Admin: API binds " + admin + fix, "--admin: --api binds " + admin + fix}
	}
	return nil
}

// withField adds the field of Config to a problem that begins with a key of the file.
func withField(problem error) error {
	key := leadingKey.FindString(problem.Error())
	if tlsFix[key] != "" { // The name of a listener that binds beyond loopback.
		key = "insecure"
	}
	path, typ := "Config", reflect.TypeFor[Config]()
	for part := range strings.SplitSeq(key, ".") {
		name, _, _ := strings.Cut(part, "[")
		field, ok := fieldWithKey(typ, name)
		if !ok {
			break
		}
		path, typ = path+"."+field.Name+part[len(name):], field.Type
	}
	return &optionError{fmt.Sprintf("%v (%s)", problem, path), problem.Error()}
}

func fieldWithKey(typ reflect.Type, key string) (reflect.StructField, bool) {
	for typ.Kind() == reflect.Pointer || typ.Kind() == reflect.Slice {
		typ = typ.Elem()
	}
	if typ.Kind() == reflect.Struct {
		for field := range typ.Fields() {
			if name, _, _ := strings.Cut(field.Tag.Get("yaml"), ","); name == key && key != "" {
				return field, true
			}
		}
	}
	return reflect.StructField{}, false
}
