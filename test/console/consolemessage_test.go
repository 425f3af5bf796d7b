//go:build linux && integration

package console

import (
	"fmt"
	"testing"

	"github.com/chromedp/chromedp"
	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/test/internal/browser"
	"github.com/tierq/tierq/test/internal/rig"
)

// TestConsoleMessage follows a message through the page, from an empty fleet to its second delivery.
func TestConsoleMessage(t *testing.T) {
	browser.Require(t)
	t.Parallel()
	f := rig.NewFleet(t, 2, 1)
	b := browser.New(t, f.Host(1))
	q := backstage{t, f.Client(client.Options{}), "orders"}

	b.Do(chromedp.Navigate(b.Origin + "/"))
	b.Until("the console's address", `() => location.pathname === '/console/' ? '' : location.href`)
	seeEmptyScreens(b)
	createAndSend(b)

	d := q.take(1, "packer")[0]
	require.Equal(t, "order 17", string(d.Body))
	b.SeeFigure("In flight", "1")
	b.Click(queueTabs, "Groups")
	b.SeeCell("Consumers", "packer", "In flight", "1")
	q.reject(d, "no such customer")
	b.SeeFigure("Dead", "1")
	b.Click("[data-figure=Dead]", "1")
	b.SeeCell("Messages", "1", "Last error", "no such customer")
	b.Click("main", "Count the dead letters by error")
	b.SeeCell("Errors", "no such customer", "Messages", "1")
	b.Click(browser.TableNamed("Dead letters"), "1")
	b.See(".detail", "no such customer", "order 17")

	b.Click("main", "Dry run")
	b.See(".redrive", "1 dead letter would be")
	require.Equal(t, map[string]int{"no such customer": 1}, q.deadByReason())
	b.Click("main", "Redrive")
	b.See(".redrive", "1 of 1")
	b.See(".redrive progress[value='1'][max='1']")
	again := q.take(1, "packer")[0]
	require.Equal(t, d.Address, again.Address)
	require.Equal(t, "order 17", string(again.Body))
	require.Empty(t, q.deadByReason())
	b.See("h1", "No dead letters")
}

func seeEmptyScreens(b *browser.Browser) {
	for _, screen := range [][2]string{
		{"Queues", "no queue yet"}, {"Dead letters", "No dead letters"}, {"Delayed", "No delayed messages"},
		{"Schedules", "No queue has a schedule"},
		{"Hosts", "All 3 hosts answer"}, {"Events", "Host 1:"}, {"Access", "no token"}, {"Overview", "no queue yet"},
	} {
		b.Click("header nav", screen[0])
		b.SeeExactly("header nav [aria-current]", screen[0])
		b.See("main", screen[1])
		b.AwaitLoaded()
		b.SeeNone(".problem")
	}
}

func createAndSend(b *browser.Browser) {
	b.Click("main", "Create a queue")
	b.Fill("dialog", "Name", "orders")
	b.Submit("Create the queue")
	b.SeeExactly("h1", "orders")
	b.SeeFigure("Backlog", "0")
	b.Click("main", "Send a message")
	b.Fill("dialog", "Body", "order 17")
	b.Submit("Send")
	b.See(".notice", "address 1")
	b.SeeFigure("Backlog", "1")
	b.SeeCell("Messages", "1", "Body", "order 17")
}

// TestConsoleQueueList searches, sorts and pages through more queues than a page holds.
func TestConsoleQueueList(t *testing.T) {
	browser.Require(t)
	t.Parallel()
	f := newSingleServer(t)
	c := f.Client(client.Options{})
	var names []string
	for i := range 52 {
		names = append(names, fmt.Sprintf("q-%02d", i))
	}
	f.CreateQueues(c, names)
	backstage{t, c, "q-47"}.publish(client.Message{}, client.Message{})
	backstage{t, c, "q-07"}.publish(client.Message{})
	b := browser.New(t, f.Host(1))
	const links, titles = "table.queues tbody th a", "table.queues thead"

	b.Open("queues")
	b.Click(titles, "Queue")
	b.See("th[aria-sort=ascending]", "Queue")
	b.SeeExactly(links, names[:50]...)
	b.Click("main", "Next")
	b.SeeExactly(links, names[50:]...)
	b.SeeDisabled("main", "Next")

	b.Fill("main", "Filter queues", "7")
	b.SeeExactly(links, "q-07", "q-17", "q-27", "q-37", "q-47")
	b.Click(titles, "Queue")
	b.SeeExactly(links, "q-47", "q-37", "q-27", "q-17", "q-07")
	b.Click(titles, "Backlog")
	b.SeeExactly(links, "q-47", "q-07", "q-17", "q-27", "q-37")
	b.SeeCell("Queues", "q-47", "Backlog", "2")

	b.Do(chromedp.Reload())
	b.SeeExactly(links, "q-47", "q-07", "q-17", "q-27", "q-37")
	b.Fill("main", "Filter queues", "nothing")
	b.See("main", "No queue matches")
}
