package main

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/fleettest"
	"github.com/tierq/tierq/node/nodetest"
)

// awaits repeats a command until its output matches a pattern.
func (o operator) awaits(line, pattern string) {
	o.t.Helper()
	require.EventuallyWithT(o.t, func(c *assert.CollectT) {
		out, errs, _ := o.run(line, "", false)
		assert.Regexp(c, pattern, out+errs)
	}, time.Minute, 20*time.Millisecond)
}

// takes receives and acks all that a group has, and returns how many messages these are.
func (o operator) takes(queue, group string) int {
	return strings.Count(o.script("receive "+queue+" --group "+group+" --max 100 --ack --json"), `"address"`)
}

const fiveLines = "1\n2\n3\n4\n5\n"

func TestNoMessageEndsUnseen(t *testing.T) {
	for name, test := range map[string]func(operator){
		"a removed job can be sent again": func(o operator) {
			for _, mode := range []string{"work", "log"} {
				o.script("queue create " + mode + " --mode " + mode)
				o.script("group create " + mode + " g")
				for i := range 20 {
					o.script(fmt.Sprint("send ", mode, " wrong --dedup-id job", i))
					o.script(fmt.Sprint("message remove ", mode, " --group g ", 2*i+1))
					o.script(fmt.Sprint("send ", mode, " right --dedup-id job", i))
				}
				require.Equal(o.t, 20, o.takes(mode, "g"), mode)
			}
		},
		"a deleted group ends no protection": func(o operator) {
			o.script("queue create q")
			o.script("group create q g --filter type=a")
			o.script("send q --lines --header type=b", fiveLines)
			o.script("receive q")
			o.script("send q 6 --header type=b")
			o.script("group delete q $default")
			o.Advance(10 * time.Minute)
			o.script("group configure q g --filter type=b")
			o.script("message recover q --group g --all")
			require.Equal(o.t, 6, o.takes("q", "g"))
		},
		"each group recovers what it has skipped": func(o operator) {
			o.script("queue create q")
			o.script("group create q a --filter type=payed")
			o.script("group create q b --filter type=payed")
			o.script("send q --lines --header type=paid", fiveLines)
			for _, group := range []string{"a", "b"} {
				require.Contains(o.t, o.script("message recover q --all --group "+group), "correct the group's filter")
				o.script("group configure q " + group + " --filter type=paid")
				require.Contains(o.t, o.script("message recover q --all --json --group "+group), `"changed":5`)
				require.Contains(o.t, o.script("message recover q --all --json --group "+group), `"changed":0`)
			}
			require.Equal(o.t, []int{5, 5}, []int{o.takes("q", "a"), o.takes("q", "b")})
		},
		"an unmatched message is kept from its due time": func(o operator) {
			o.script("queue create q")
			o.script("group create q g --filter type=a")
			o.script("send q reminder --header type=b --delay 168h")
			o.Advance((168 + 23) * time.Hour)
			o.script("group configure q g --filter type=b")
			o.script("message recover q --group g --all")
			require.Equal(o.t, 1, o.takes("q", "g"))
		},
		"group explain counts every end": func(o operator) {
			o.script("queue create q --max-messages 100 --overflow drop-oldest")
			o.script("group create q g --filter type=a")
			o.script("send q --lines --header type=a", strings.Repeat("x\n", 100))
			o.script("send q --lines --header type=a --ttl 1m", "1\n2\n3\n")
			o.script("message remove q --group g 4 5 6 7")
			o.script("message bury q --group g 8")
			o.script("receive q --group g --max 6 --ack")
			o.Advance(2 * time.Minute)
			o.script("send q --lines --header type=b", "1\n2\n")
			o.awaits("group explain q g --json", `"dead":1,"unfinished":86,"stored":105,"acked":6,"dead_moved":0,`+
				`"expired":3,"dropped":3,"removed":4,"skipped":2}`)
			require.Contains(o.t, o.script("group lag q --json"), `"expired":3,"dropped":3`)
		},
	} {
		t.Run(name, func(t *testing.T) { fleettest.Run(t, func(t *testing.T) { test(operator{t, nodetest.New(t)}) }) })
	}
}
