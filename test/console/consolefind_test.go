//go:build linux && integration

package console

import (
	"flag"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/test/internal/browser"
	"github.com/tierq/tierq/test/internal/rig"
)

const (
	searchForm = "form.finder"
	acts       = "[aria-label='Bulk actions']"
)

// search fills pairs of a label and a text into an empty form.
func search(b *browser.Browser, fields ...string) {
	b.T.Helper()
	b.Until("an empty form", `form => {
		const button = named(form + ' button', 'Clear') ?? named(form + ' button', 'More filters');
		button?.click();
		return !button && shown(form + ' .search').length > 0 ? '' : 'not yet';
	}`, searchForm)
	for i := 0; i < len(fields); i += 2 {
		b.Fill(searchForm, fields[i], fields[i+1])
	}
	b.Click(searchForm, "Search")
}

func (q backstage) takeOne(body string, attempt uint32, consumer string) *client.Delivery {
	q.t.Helper()
	d := q.take(1, consumer)[0]
	require.Equal(q.t, body, string(d.Body))
	require.EqualValues(q.t, attempt, d.Attempt)
	return d
}

func (q backstage) putOff(d *client.Delivery, reason string) {
	q.t.Helper()
	settled, err := q.c.Nack(q.t.Context(), q.name, "", 6*time.Hour, reason, d.Receipt)
	require.NoError(q.t, err)
	require.Nil(q.t, settled[0].Err)
}

// findAndAct works on one key of a queue with key order, whose first message is poison.
func (a actor) findAndAct() {
	a.q.name += "-keyed"
	a.q.create(4, &tierqv1.QueueOptions{Ordering: tierqv1.Ordering_ORDERING_KEY})
	messages := browser.TableNamed("Messages")
	for _, body := range []string{awkwardLine, "second", "third"} {
		a.q.publish(client.Message{
			Key: []byte("k"), Body: []byte(body), Headers: []client.Header{{Name: "n", Value: []byte(body)}},
		})
	}
	a.q.putOff(a.q.takeOne(awkwardLine, 1, ""), "poison")
	partition := a.q.stored()[0].Partition
	at := func(address int) string { return fmt.Sprintf("%d:%d", partition, address) }
	a.Visit("queues/" + a.q.name)
	a.See(stateTabs, "Retrying 1")
	a.Press("/")
	a.See(searchForm + " input:focus")
	search(a.Browser, "Since", "yesterday")
	a.See("[role=alert]", "Since: use how long ago")
	search(a.Browser, "Since", "1h", "Key", "k")
	a.See(".searching", "3 messages searched, to the end")
	a.SeeCell("Messages", at(1), "State", "retrying")
	a.SeeCell("Messages", at(3), "State", "blocked")
	a.Click(messages, at(1))
	a.See(".detail", "retrying in $default", "poison", "Next try")

	search(a.Browser, "Text in the body", awkwardLine, "Error begins", "poi")
	a.See(".searching", "to the end")
	require.Contains(a.T, a.paste("section:has("+searchForm+")"), "retrying")
	a.Click(acts, "Retry now")
	a.See("dialog", "all matching", "would change 1 message")
	a.finish("Retry now")
	a.q.takeOne(awkwardLine, 2, awkwardLine)

	a.Click(queueTabs, "Groups")
	a.Click(browser.TableNamed("Consumers"), "Release")
	a.finish("Release the messages")
	a.q.takeOne(awkwardLine, 2, "stuck")

	a.Click(queueTabs, "Messages")
	search(a.Browser, "Key", "k")
	a.SeeCell("Messages", at(1), "State", "in-flight")
	tick(a.Browser, messages, 0)
	a.See(acts, "1 selected")
	a.Click(acts, "Remove")
	a.See("dialog", "would change 0 messages", "1 is leased", "by stuck")
	a.Fill("dialog", "Messages in flight", "include them and end their leases")
	a.destroy("Remove permanently", a.q.name, "ActOnMessages")
	a.q.takeOne("second", 1, "")

	search(a.Browser, "Header", "n=third")
	a.SeeCell("Messages", at(3), "State", "blocked")
	a.Click(acts, "Dead-letter")
	a.Fill("dialog", "Error text", awkwardLine)
	a.finish("Dead-letter")
	a.awaitDead(map[string]int{awkwardLine: 1})
	if !a.byCommand {
		a.SeeCell("Messages", at(3), "State", "dead")
	}
}

// tick ticks a row of a table.
func tick(b *browser.Browser, table string, row int) {
	b.T.Helper()
	b.Until("a tick", `(css, row) => {
		const box = shown(css + ' tbody input.tick')[row];
		if (box && !box.checked) box.click();
		return box ? '' : 'no such row';
	}`, table, row)
}

var orders = flag.Int("orders", 0, "search so many messages from the page")

func TestConsoleSearchOfMany(t *testing.T) {
	const backoffs = 10_000
	if *orders == 0 {
		t.Skip("a measurement: run `make measure NAME=bench-search`")
	}
	browser.Require(t)
	f := rig.NewFleet(t, 2, 1)
	q := backstage{t, f.Client(client.Options{}), "orders"}.create(4, nil)
	f.CreateGroup(q.c, &tierqv1.CreateGroupRequest{Queue: q.name, Name: "g"})
	rig.PublishOrders(t, q.c, q.name, *orders)
	rig.FailSome(t, q.c, q.name, "g", backoffs)
	f.AwaitCalm()
	b := browser.New(t, f.Host(1))
	b.Open("queues/orders")
	b.See(stateTabs, "Retrying")

	began, order := time.Now(), fmt.Sprintf(`"order":%d,`, *orders-7)
	search(b, "Text in the body", order)
	b.See(".searching", "to the end")
	b.See(browser.TableNamed("Messages"), order)
	t.Logf("the page has searched %d messages in %v (target: 15 s)", *orders, time.Since(began).Round(time.Millisecond))

	search(b, "Text in the body", "no such text")
	b.See(".searching progress")
	b.Click(".searching", "Stop")
	b.Click("main", "Next")
	b.See(".searching", "to the end")

	b.Click(searchForm, "Clear")
	b.Click(stateTabs, "Retrying")
	b.Click(acts, "Retry now")
	b.See("dialog", "would change 10,000 messages")
	began = time.Now()
	b.Submit("Retry now")
	b.See(".notice", "10,000 messages were retried")
	t.Logf("the page has retried %d backoffs in %v", backoffs, time.Since(began).Round(time.Millisecond))
	rig.AwaitRetried(t, q.c, q.name, "g", backoffs)
}
