//go:build linux && clients

package clients

import (
	"encoding/json"
	"flag"
	"fmt"
	"path/filepath"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/host/freeport"
)

var gapFlag = flag.Duration("gap", 0, "the longest pause that TestConsumerOverKills allows; 0 allows any")

// TestConsumerOverKills runs js/steady.js for a minute behind the example's balancer, and kills each host in turn.
func TestConsumerOverKills(t *testing.T) {
	t.Parallel()
	const rate, total = 500, 60 * 500
	f := newFleet(t, withoutTokens)
	p := madeUpPlace(t, f.balance(t))
	q := sdk{newBridge(t, p, installed(t, "golang"), "v2"), t}.create("steady", fields{"VisibilityTimeout": "10"})
	program := p.command(t, "node", "steady.js", q.url, strconv.Itoa(total), strconv.Itoa(rate))
	out, err := program.StdoutPipe()
	require.NoError(t, err)
	launch(t, "the program", program)
	a := newAccount()
	go a.read(json.NewDecoder(out))

	awaitHandled := func(n int) {
		t.Helper()
		eventually(t, fmt.Sprintf("%d messages are handled", n), func() bool { return a.handled() >= n })
	}
	var outages []span
	for i, h := range f.Hosts {
		awaitHandled((5 + 18*i) * rate)
		killed := time.Now()
		h.Kill()
		awaitHandled(min(a.handled()+5*rate, total))
		h.Start()
		awaitHealthy(t, h)
		outages = append(outages, span{killed.UnixMilli(), time.Now().UnixMilli()})
	}
	awaitHandled(total)
	eventually(t, "all sends are answered", func() bool { return a.sent() == total })
	q.awaitCounts("0", "0")

	r := a.settle(outages)
	t.Logf("%d messages in %v; %d errors; %d stored twice, %d delivered twice; the longest gap is %v",
		total, r.took, len(r.errors), r.storedTwice, r.deliveredTwice, r.longestGap)
	assert.Empty(t, r.errors)
	assert.Empty(t, r.unexplained)
	if *gapFlag > 0 {
		assert.LessOrEqual(t, r.longestGap, *gapFlag)
	}
}

// balance starts HAProxy in front of the fleet, and returns its address.
func (f *fleet) balance(t *testing.T) string {
	addr := freeport.For(t)
	p := newPlace(t, "TIERQ_BALANCER="+addr)
	for i, h := range f.Hosts {
		p.env = append(p.env, fmt.Sprintf("TIERQ_HOST_%d=%s", i+1, h.API))
	}
	config, err := filepath.Abs("../../docs/examples/haproxy-sqs.cfg")
	require.NoError(t, err)
	launch(t, "haproxy", p.command(t, "haproxy", "-db", "-f", config))
	eventually(t, "the balancer answers", func() bool { return answersOK("http://" + addr + "/health") })
	return addr
}
