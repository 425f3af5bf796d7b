//go:build linux && integration

package console

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/test/internal/browser"
	"github.com/tierq/tierq/test/internal/rig"
)

// lossShownWithin is the promise of the console: a host's death is on the page so soon.
const lossShownWithin = 5 * time.Second

// TestConsoleHostLoss takes the hosts away one by one, the page's own last, and brings them back. The test is not
// parallel, because it measures a time.
func TestConsoleHostLoss(t *testing.T) {
	browser.Require(t)
	f := rig.NewFleet(t, 2, 1)
	own, other, witness := f.Host(1), f.Host(2), f.Host(3)
	// The message is delayed, because a backlog without a consumer would change the headline after a minute.
	backstage{t, f.Client(client.Options{}), "orders"}.create(1, nil).publish(client.Message{Delay: time.Hour})
	b := browser.New(t, own)
	b.Open("")
	b.See("h1", "any one host can stop")
	b.See("table.loss tr", "Host 1", "none")

	killed := time.Now()
	other.Kill()
	b.See("h1", "Host 2 is silent")
	named := time.Since(killed)
	b.See(".needs > [data-check=hosts]")
	b.SeeExactly("table.loss tbody th a", "Host 1", "Host 3")
	explained := time.Since(killed)
	t.Logf("the page named the killed host after %v, and had the finding after %v", named, explained)
	require.Less(t, explained, lossShownWithin)
	seeSilentHost(b)

	witness.Kill()
	b.See("h1", "Hosts 2 and 3 are silent", "unavailable")
	b.See(".needs > .bad:only-child", "Hosts 2, 3 are silent", "The catalog has no leader", "orders/0 has no leader")
	b.Visit("queues/orders?tab=partitions")
	b.Click("main", "Needs attention")
	b.See(".needs > .bad:only-child", "Hosts 2, 3 are silent", "orders/0 has no leader")
	b.SeeCell("Partitions", "0", "State", "unavailable")
	b.Click(queueTabs, "Messages")
	b.See(".problem", "The messages cannot be read now")
	b.SeeFigure("Backlog", "1")

	own.Pause()
	seeNoFigure(b)
	own.Resume()
	b.SeeFigure("Backlog", "1")

	b.Visit("")
	b.Record.SetHostKilled(true)
	own.Kill()
	seeNoFigure(b)
	for _, h := range f.Hosts {
		h.Start()
	}
	b.See("h1", "any one host can stop")
	b.SeeNone("[role=alert]")

	own.Kill()
	b.See(fmt.Sprintf("[role=alert] a[href*=%q]", other.API), "host 2")
}

func seeSilentHost(b *browser.Browser) {
	require.Contains(b.T, b.Read(".needs > [data-check=hosts] > p"), "tierq ", "the remedy names a command")
	b.Click(".needs > [data-check=hosts]", "Details")
	b.See(".needs > [data-check=hosts] .examples", "host 2")
	b.See(".needs > .warn:only-child", "Host 2 is silent", "on one disk", "if one more host stopped")
	b.See("h1", "would not if")
	for _, h := range []string{"Host 1", "Host 3"} {
		b.See("table.loss tr", h, "1 unavailable")
	}
	for _, column := range []string{"Leaders", "Disk free", "Disk sync", "Clock offset"} {
		b.SeeCell("Hosts", "Host 2", column, "not known")
	}
}

func seeNoFigure(b *browser.Browser) {
	b.See("[role=alert] h1", "Host 1", "does not answer")
	b.SeeNone("table, canvas, time, [data-figure], .needs")
}
