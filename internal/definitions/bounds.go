package definitions

import (
	"cmp"
	"fmt"
	"regexp"
	"strconv"
	"strings"

	"google.golang.org/protobuf/proto"
)

// The hosts' check of options names the fields of package queue, and counts in bytes and milliseconds.
var (
	goName   = regexp.MustCompile(`\b[A-Z][A-Za-z]+\b`)
	inBounds = regexp.MustCompile(`^[A-Za-z]+(?:\[\d+\])? (\d+) is not in \[(\d+), (\d+)\]$`)
)

// refuseOptions notes in the file's words what the hosts' check has found in m.
func (f *File) refuseOptions(key string, m proto.Message, err error) {
	if err == nil {
		return
	}
	for line := range strings.SplitSeq(err.Error(), "\n") {
		var first *Option
		text := goName.ReplaceAllStringFunc(line, func(name string) string {
			for _, o := range OptionsOf(m) {
				if o.isSpelled(name) {
					first = cmp.Or(first, o)
					return o.Key
				}
			}
			return name
		})
		if first == nil {
			f.refuse(key, "%s", text)
			continue
		}
		if n := inBounds.FindStringSubmatch(line); n != nil {
			show := func(digits string) string {
				n, _ := strconv.ParseUint(digits, 10, 64)
				return first.number(n)
			}
			text = fmt.Sprintf("%s: write %s to %s", show(n[1]), show(n[2]), show(n[3]))
		}
		f.refuse(key+"."+first.Key, "%s", text)
	}
}
