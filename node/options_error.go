package node

import (
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/tierq/tierq/node/internal/address"
)

// optionError refuses a field of SingleOptions or DevConfig. Its text names fields.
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
	return nil
}
