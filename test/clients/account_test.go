//go:build linux && clients

package clients

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// span is in Unix milliseconds.
type span struct{ Began, Ended int64 }

func (s span) meets(others []span) bool {
	return slices.ContainsFunc(others, func(o span) bool { return s.Began <= o.Ended && o.Began <= s.Ended })
}

// event is a line of js/steady.js. The span of a consumed batch lasts from its receive to the answer of its delete.
type event struct {
	span
	Kind, Error string
	Handled     int64
	Numbers     []int
	IDs         []string
}

type delivery struct {
	span
	id      string
	handled int64
}

// account is what the program has printed so far. Its maps go by the number in a message's body.
type account struct {
	mu         sync.Mutex
	sends      map[int]span
	deliveries map[int][]delivery
	errors     []string
}

func newAccount() *account { return &account{sends: map[int]span{}, deliveries: map[int][]delivery{}} }

func (a *account) read(lines *json.Decoder) {
	for {
		var e event
		if lines.Decode(&e) != nil {
			return
		}
		a.note(e)
	}
}

func (a *account) note(e event) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if e.Kind == "error" {
		a.errors = append(a.errors, e.Error)
	}
	for i, n := range e.Numbers {
		if e.Kind == "sent" {
			a.sends[n] = e.span
		} else {
			a.deliveries[n] = append(a.deliveries[n], delivery{e.span, e.IDs[i], e.Handled})
		}
	}
}

func (a *account) sent() int {
	a.mu.Lock()
	defer a.mu.Unlock()
	return len(a.sends)
}

func (a *account) handled() int {
	a.mu.Lock()
	defer a.mu.Unlock()
	return len(a.deliveries)
}

type balance struct {
	errors, unexplained         []string
	storedTwice, deliveredTwice int
	took, longestGap            time.Duration
}

// settle explains each duplicate by an outage, which lasts from a kill until that host is ready again.
func (a *account) settle(outages []span) balance {
	a.mu.Lock()
	defer a.mu.Unlock()
	b := balance{errors: slices.Clone(a.errors)}
	var times []int64
	for n, all := range a.deliveries {
		slices.SortFunc(all, func(x, y delivery) int { return cmp.Compare(x.handled, y.handled) })
		times = append(times, all[0].handled)
		send, known := a.sends[n]
		if !known || !b.explain(send, all, outages) {
			b.unexplained = append(b.unexplained,
				fmt.Sprintf("message %d: sent %v, delivered %v, outages %v", n, send, all, outages))
		}
	}
	slices.Sort(times)
	for i := 1; i < len(times); i++ {
		gap := time.Duration(times[i]-times[i-1]) * time.Millisecond
		b.took, b.longestGap = b.took+gap, max(b.longestGap, gap)
	}
	return b
}

// explain counts the duplicates of one message, and reports whether each was in flight during an outage. A second
// MessageId needs a send that was. A second delivery needs a first one that was, and whose delete was still open.
func (b *balance) explain(send span, all []delivery, outages []span) bool {
	first, explained := map[string]delivery{}, true
	for i, d := range all {
		if earlier, again := first[d.id]; again {
			b.deliveredTwice++
			explained = explained && earlier.meets(outages) && d.Began <= earlier.Ended
			continue
		}
		if first[d.id] = d; i > 0 {
			b.storedTwice++
			explained = explained && send.meets(outages)
		}
	}
	return explained
}

func TestAccountFindsBreaches(t *testing.T) {
	const (
		sent     = `{"kind": "sent", "began": 10, "ended": 20, "numbers": [0]}`
		consumed = `{"kind": "consumed", "began": %d, "handled": %[1]d, "ended": %d, "numbers": [0], "ids": [%q]}`
	)
	first := fmt.Sprintf(consumed, 30, 40, "a")
	for name, c := range map[string]struct {
		lines     string
		outage    span
		explained bool
	}{
		"a send in flight":         {sent + first + fmt.Sprintf(consumed, 50, 60, "b"), span{15, 16}, true},
		"a send that was over":     {sent + first + fmt.Sprintf(consumed, 50, 60, "b"), span{21, 99}, false},
		"a delete in flight":       {sent + first + fmt.Sprintf(consumed, 38, 60, "a"), span{35, 36}, true},
		"a delete that was over":   {sent + first + fmt.Sprintf(consumed, 41, 60, "a"), span{35, 99}, false},
		"two consumers, no outage": {sent + first + fmt.Sprintf(consumed, 38, 60, "a"), span{70, 99}, false},
		"a message nobody sent":    {first, span{0, 99}, false},
	} {
		a := newAccount()
		a.read(json.NewDecoder(strings.NewReader(c.lines)))
		require.Equal(t, 1, a.handled(), name)
		require.Equal(t, c.explained, a.settle([]span{c.outage}).unexplained == nil, name)
	}
}
