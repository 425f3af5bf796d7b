//go:build linux && integration

package console

import (
	"testing"

	"github.com/stretchr/testify/require"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/test/internal/browser"
	"github.com/tierq/tierq/test/internal/rig"
)

// TestConsoleActionsOnLayouts changes layouts and pauses a repair: by the buttons, and then by the commands shown.
func TestConsoleActionsOnLayouts(t *testing.T) {
	browser.Require(t)
	t.Parallel()
	f := rig.LayFleet(t, 3, 1)
	f.Host(1).Configure("repair_after: 1h\n")
	f.StartAll()
	c := f.Client(client.Options{})
	f.CreateQueue(c, "orders", nil)
	a := actor{Browser: browser.New(t, f.Host(1)), pasted: new([]string)}
	a.Open("")
	axe := loadAxe(a.Browser)
	choose := func(layout string) {
		a.Fill("dialog", "Layout", layout)
		a.Click("dialog", "Show what would move")
		a.See("dialog", "1 partition would change", "Host 4")
		inspect(a.Browser, "a forecast", axe)
		a.Click("dialog", "Continue")
		a.See("dialog", "Give ", layout)
		a.finish("Start the change")
	}

	a.Visit("queues/orders?tab=partitions")
	a.Click("main", "Change the layout")
	choose("2 full replicas and a witness")
	a.See(browser.TableNamed("Partitions"), "witness")
	a.byCommand = true
	a.Visit("hosts")
	rig.Eventually(t, rig.ReadyWithin, "the first change has ended", func() error {
		res, err := c.ChangeFleetLayout(t.Context(), nil)
		if err == nil && res.PartitionsLeft > 0 {
			err = rig.ErrNotYet
		}
		return err
	})
	a.Click("main", "Change all queues")
	choose("3 full replicas")
	a.See("main", "A new queue gets 3 full replicas")

	f.Witness().Kill()
	a.See(browser.TableNamed("Repairs"), "host 4", "begins in")
	for _, a.byCommand = range []bool{false, true} {
		_, err := c.ChangeFleetLayout(t.Context(), &tierqv1.LayoutChange{Replicas: 2, Witnesses: 1})
		require.NoError(t, err)
		a.See("main", "The fleet has 1 partition to change")
		a.See(browser.TableNamed("Replica moves"), "layout", "blocked")
		a.Click("main", "Cancel the change")
		a.finish("Cancel the change")
		a.See("main", "A new queue gets 3 full replicas")

		a.Click("main", "Pause a repair")
		a.Fill("dialog", "Host", "4")
		a.finish("Pause the repair")
		a.See(browser.TableNamed("Repairs"), "paused for")
		inspect(a.Browser, "a pause", axe)
		a.Click("main", "Resume the repair")
		a.finish("Resume the repair")
		a.See(browser.TableNamed("Repairs"), "begins in")
	}
	requirePasted(t, t.Name(), *a.pasted)
}
