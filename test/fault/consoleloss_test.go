//go:build linux

package fault

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/queue/client"
)

// lossShownWithin is the promise of the console: a host's death is on the page so soon.
const lossShownWithin = 5 * time.Second

// TestConsoleHostLoss takes the hosts away one by one, the page's own last, and brings them back. The test is not
// parallel, because it measures a time.
func TestConsoleHostLoss(t *testing.T) {
	needsBrowser(t)
	f := newFleet(t, 2, 1)
	own, other, witness := f.host(1), f.host(2), f.host(3)
	backstage{t, f.client(client.Options{}), "orders"}.create(1, nil).publish(client.Message{})
	b := newBrowser(t, own)
	b.open("")
	b.see("h1", "any one host can stop")
	b.see("table.loss tr", "Host 1", "none")

	killed := time.Now()
	other.kill()
	b.see("h1", "Host 2 is silent")
	named := time.Since(killed)
	b.see(".needs > [data-check=hosts]")
	b.seeExactly("table.loss tbody th a", "Host 1", "Host 3")
	explained := time.Since(killed)
	t.Logf("the page named the killed host after %v, and had the finding after %v", named, explained)
	require.Less(t, explained, lossShownWithin)
	seeSilentHost(b)

	witness.kill()
	b.see("h1", "Hosts 2 and 3 are silent", "stands still")
	b.visit("queues/orders")
	b.seeCell("Partitions", "0", "State", "stands still")
	b.seeFigure("Backlog", "1")

	own.pause()
	seeNoFigure(b)
	own.resume()
	b.seeFigure("Backlog", "1")

	b.visit("")
	b.record.setHostKilled(true)
	own.kill()
	seeNoFigure(b)
	for _, h := range f.hosts {
		h.start()
	}
	b.see("h1", "any one host can stop")
	b.seeNone("[role=alert]")

	own.kill()
	b.see(fmt.Sprintf("[role=alert] a[href*=%q]", other.api), "host 2")
}

func seeSilentHost(b *browser) {
	require.Contains(b.t, b.read(".needs > [data-check=hosts] > p"), "tierq ", "the remedy names a command")
	b.click(".needs > [data-check=hosts]", "What")
	b.see(".needs > [data-check=hosts] .examples", "host 2")
	b.see("h1", "would not if")
	for _, h := range []string{"Host 1", "Host 3"} {
		b.see("table.loss tr", h, "1 stands still")
	}
	for _, column := range []string{"Leads", "Disk free", "Disk sync", "Clock"} {
		b.seeCell("Hosts", "Host 2", column, "not known")
	}
}

func seeNoFigure(b *browser) {
	b.see("[role=alert] h1", "Host 1", "does not answer")
	b.seeNone("table, canvas, time, [data-figure], .needs")
}
