//go:build linux

package fault

import (
	"fmt"
	"testing"

	"github.com/chromedp/chromedp"
	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/queue/client"
)

// TestConsoleMessage follows a message through the page, from an empty fleet to its second delivery.
func TestConsoleMessage(t *testing.T) {
	needsBrowser(t)
	t.Parallel()
	f := newFleet(t, 2, 1)
	b := newBrowser(t, f.host(1))
	q := backstage{t, f.client(client.Options{}), "orders"}

	b.do(chromedp.Navigate(b.origin + "/"))
	b.until("the console's address", `() => location.pathname === '/console/' ? '' : location.href`)
	seeEmptyScreens(b)
	createAndSend(b)

	d := q.take(1, "packer")[0]
	require.Equal(t, "order 17", string(d.Body))
	b.seeFigure("In flight", "1")
	b.seeCell("Consumers", "packer", "Holds", "1")
	q.reject(d, "no such customer")
	b.seeFigure("Dead", "1")
	b.click("[data-figure=Dead]", "1")
	b.seeCell("Reasons", "no such customer", "Messages", "1")
	b.see(".detail", "no such customer", "order 17")

	b.click("main", "Dry run")
	b.see(".redrive", "1 dead letter would be")
	require.Equal(t, map[string]int{"no such customer": 1}, q.deadByReason())
	b.click("main", "Send again")
	b.see(".redrive", "1 of 1")
	b.see(".redrive progress[value='1'][max='1']")
	again := q.take(1, "packer")[0]
	require.Equal(t, d.Address, again.Address)
	require.Equal(t, "order 17", string(again.Body))
	require.Empty(t, q.deadByReason())
	b.see("h1", "No dead letters")
}

func seeEmptyScreens(b *browser) {
	for _, screen := range [][2]string{
		{"Queues", "no queue yet"}, {"Dead letters", "No dead letters"}, {"Delayed", "No delayed messages"},
		{"Hosts", "All 3 hosts answer"}, {"Events", "Host 1:"}, {"Access", "no token"}, {"Overview", "no queue yet"},
	} {
		b.click("header nav", screen[0])
		b.seeExactly("header nav [aria-current]", screen[0])
		b.see("main", screen[1])
		b.awaitLoaded()
		b.seeNone(".problem")
	}
}

func createAndSend(b *browser) {
	b.click("main", "Create a queue")
	b.fill("dialog", "Name", "orders")
	b.submit("Create the queue")
	b.seeExactly("h1", "orders")
	b.seeFigure("Backlog", "0")
	b.click("main", "Send a message")
	b.fill("dialog", "Body", "order 17")
	b.submit("Send")
	b.see(".notice", "address 1")
	b.seeFigure("Backlog", "1")
	b.seeCell("Messages", "1", "Body", "order 17")
}

// TestConsoleQueueList searches, sorts and pages through more queues than a page holds.
func TestConsoleQueueList(t *testing.T) {
	needsBrowser(t)
	t.Parallel()
	f := newSingleServer(t)
	c := f.client(client.Options{})
	var names []string
	for i := range 52 {
		names = append(names, fmt.Sprintf("q-%02d", i))
	}
	f.createQueues(c, names)
	backstage{t, c, "q-47"}.publish(client.Message{}, client.Message{})
	backstage{t, c, "q-07"}.publish(client.Message{})
	b := newBrowser(t, f.host(1))
	const links, titles = "table.queues tbody th a", "table.queues thead"

	b.open("queues")
	b.click(titles, "Queue")
	b.see("th[aria-sort=ascending]", "Queue")
	b.seeExactly(links, names[:50]...)
	b.click("main", "Next")
	b.seeExactly(links, names[50:]...)
	b.seeDisabled("main", "Next")

	b.fill("main", "Filter queues", "7")
	b.seeExactly(links, "q-07", "q-17", "q-27", "q-37", "q-47")
	b.click(titles, "Queue")
	b.seeExactly(links, "q-47", "q-37", "q-27", "q-17", "q-07")
	b.click(titles, "Backlog")
	b.seeExactly(links, "q-47", "q-07", "q-17", "q-27", "q-37")
	b.seeCell("Queues", "q-47", "Backlog", "2")

	b.do(chromedp.Reload())
	b.seeExactly(links, "q-47", "q-07", "q-17", "q-27", "q-37")
	b.fill("main", "Filter queues", "nothing")
	b.see("main", "No queue matches")
}
