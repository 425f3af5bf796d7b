//go:build linux && integration

package console

import (
	"fmt"
	"testing"
	"time"

	"github.com/chromedp/chromedp"
	"github.com/stretchr/testify/require"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/test/internal/browser"
	"github.com/tierq/tierq/test/internal/rig"
)

const (
	queueTabs = "nav[aria-label=Queue]"
	stateTabs = "nav[aria-label=States]"
)

// countClicks counts every click in the page from now on.
const countClicks = `() => {
	if (window.clicks === undefined) addEventListener('click', () => window.clicks++, true);
	window.clicks = 0;
	return '';
}`

func requireClicks(b *browser.Browser, want int) {
	b.T.Helper()
	clicks, err := browser.Evaluate[int](b, `() => window.clicks`)
	require.NoError(b.T, err)
	require.Equal(b.T, want, clicks)
}

// seeUnscrolled waits until an element with this text lies in the first screen of a laptop.
func seeUnscrolled(b *browser.Browser, css, text string) {
	b.T.Helper()
	b.Until(text+" is in sight", `(css, text) => {
		const bottom = shown(css).find(e => words(e).includes(text))?.getBoundingClientRect().bottom + scrollY;
		return bottom < 640 ? '' : 'it ends at ' + bottom;
	}`, css, text)
}

func job(kind, body string) client.Message {
	return client.Message{Body: []byte(body), Headers: []client.Header{{Name: "kind", Value: []byte(kind)}}}
}

func (q backstage) createGroup(name string, config *tierqv1.GroupConfig) {
	q.t.Helper()
	_, err := q.c.CreateGroup(q.t.Context(), &tierqv1.CreateGroupRequest{Queue: q.name, Name: name, Config: config})
	require.NoError(q.t, err)
}

// TestConsoleFailingJobs goes from the overview to the error of a job and to its retry, and counts the clicks.
func TestConsoleFailingJobs(t *testing.T) {
	browser.Require(t)
	t.Parallel()
	f := rig.NewFleet(t, 2, 1)
	c := f.Client(client.Options{})
	mail, pay := backstage{t, c, "mail"}.create(2, nil), backstage{t, c, "pay"}.create(1, nil)
	mail.createGroup("archive", nil)
	mail.createGroup("$default", &tierqv1.GroupConfig{MaxAttempts: 5})
	mail.publish(job("welcome", "ann"))
	mail.putOff(mail.take(1, "")[0], "smtp 421: try later")
	mail.publish(job("invoice", "bob"))
	mail.reject(mail.take(1, "")[0], "smtp 550: no such user")
	backstage{t, c, "pay-dlq"}.create(1, nil)
	pay.createGroup("$default", &tierqv1.GroupConfig{DeadLetterQueue: "pay-dlq"})
	pay.publish(job("charge", "eve"))
	pay.reject(pay.take(1, "")[0], "card declined")

	b := browser.New(t, f.Host(1))
	b.Open("queues")
	axe := loadAxe(b)
	b.See("table.queues th", "pay-dlq", "1 dead letter from pay")
	b.See("table.queues th", "dead letters in pay-dlq")
	b.Visit("queues/pay-dlq")
	b.See(browser.TableNamed("Messages"), "charge", "card declined")
	b.See(".about:has(a[href='#/queues/pay?state=dead'])", "stores 1 dead letter from pay")
	useTheAddresses(b)
	turnPages(b, backstage{t, c, "many"}.create(1, nil))

	for _, j := range []struct {
		q                                  backstage
		link, count, kind, problem, button string
		body                               string
		attempt                            uint32
	}{
		{mail, "mail?state=failed", "1", "welcome", "smtp 421: try later", "Retry now", "ann", 2},
		{mail, "mail?state=dead", "1", "invoice", "smtp 550: no such user", "Redrive", "bob", 1},
		{pay, "pay?state=dead", "in DLQ", "charge", "card declined", "Redrive", "eve", 1},
	} {
		b.Visit("")
		b.Until("the count begins", countClicks)
		b.Click(fmt.Sprintf("%s td:has([href$=%q])", browser.TableNamed("Failing messages"), j.link), j.count)
		seeUnscrolled(b, ".jobs tbody tr", j.problem)
		b.See(".jobs tbody tr", j.kind, j.problem)
		b.See(stateTabs+" [aria-current]", " 1")
		requireClicks(b, 1)
		if j.q == pay {
			inspect(b, "moved dead letters", axe)
		}
		b.Click(".jobs", j.button)
		b.Submit(j.button)
		requireClicks(b, 3)
		j.q.takeOne(j.body, j.attempt, "worker")
		b.See(stateTabs+" [aria-current]", " 0")
		b.SeeNone(".jobs")
	}

	f.Witness().Kill()
	b.Visit("")
	b.See("[data-check=hosts] > p", "tierq witness")
	require.NotContains(t, b.Read("[data-check=hosts] > p"), "full host")
	b.Visit("queues/mail?group=%24default&state=in-flight")
	b.See(".findings summary", "Host 3 is silent")
	seeUnscrolled(b, ".jobs tbody tr", "invoice")
}

// useTheAddresses follows a count to its list, and keeps a search over a reload and the back button.
func useTheAddresses(b *browser.Browser) {
	const kinds = ".jobs tbody .kind"
	b.Visit("queues/mail")
	b.SeeExactly(stateTabs+" a", "All 2", "Backlog 1", "Ready 0", "In flight 0", "Retrying 1", "Delayed 0", "Dead 1",
		"Finished")
	b.See(".jobs tbody tr", "welcome", "retrying", "1 of 5", "smtp 421", "in 5 h")
	b.Click(queueTabs, "Groups")
	b.Click(browser.TableNamed("Groups")+" td:has([href*='state=ready'])", "2")
	b.See(stateTabs+" [aria-current]", "Ready 2")
	search(b, "Header", "kind=invoice")
	b.SeeExactly(kinds, "invoice")
	b.Fill("main", "Group", "$default")
	b.See("main", "No message matches")
	b.Click(stateTabs, "Dead")
	b.See(".jobs tbody tr", "invoice", "smtp 550")
	b.Do(chromedp.Reload())
	loadAxe(b)
	b.See(".jobs tbody tr", "invoice", "smtp 550")
	b.Until("the form is filled", `() => named('input', 'Header')?.value === 'kind=invoice' ? '' : 'it is not'`)
	b.Until("three steps back", `() => (history.go(-3), '')`)
	b.See(stateTabs+" [aria-current]", "Ready 2")
	b.See(".jobs tbody:has(tr + tr)", "welcome", "invoice")
	b.Visit("queues/mail?group=gone")
	b.See(".problem", "no group “gone”")
}

// turnPages reads a queue without a group, and then changes single rows once the queue has a group.
func turnPages(b *browser.Browser, q backstage) {
	const addresses = ".jobs tbody th"
	q.publish(make([]client.Message, 16)...)
	q.publish(client.Message{Delay: time.Hour})
	b.Visit("queues/" + q.name)
	b.SeeExactly(stateTabs+" a", "All 17")
	b.Click(".pager", "Next")
	b.SeeExactly(addresses, "16", "17")
	b.Click(".pager", "Previous")
	b.See(addresses, "15")
	search(b, "From address", "16")
	b.SeeExactly(addresses, "16", "17")

	q.createGroup("$default", nil)
	b.SeeCell("Messages", "17", "Actions", "RescheduleRemove")
	b.Click(".jobs", "Dead-letter")
	b.Submit("Dead-letter")
	b.SeeCell("Messages", "16", "State", "dead")
}

// TestConsoleAllSchedules has more queues with schedules than a page holds, and one queue with too many schedules.
func TestConsoleAllSchedules(t *testing.T) {
	browser.Require(t)
	t.Parallel()
	f := newSingleServer(t)
	c := f.Client(client.Options{})
	put := func(queue, name string) {
		_, err := c.PutSchedule(t.Context(), &tierqv1.PutScheduleRequest{
			Queue: queue, Name: name, Spec: &tierqv1.ScheduleSpec{EveryMs: uint64((24 * time.Hour).Milliseconds())},
		})
		require.NoError(t, err)
	}
	var names []string
	for i := range 23 {
		names = append(names, fmt.Sprintf("q-%02d", i))
	}
	f.CreateQueues(c, names)
	for _, name := range names[2:] {
		put(name, "daily")
	}
	for i := range 20 {
		put("q-22", fmt.Sprint("extra-", i))
	}
	b := browser.New(t, f.Host(1))
	table := browser.TableNamed("Schedules")
	b.Open("")
	b.Click("header nav", "Schedules")
	b.SeeExactly(table+" td a", names[2:22]...)
	b.See("main", "21 queues with schedules", "Each page has the schedules of 20 queues")
	b.Click("main", "Next")
	b.See("main", "first 20 schedules of q-22", "See all 21")
	b.Fill("main", "Filter queues", "q-07")
	b.SeeExactly(table+" td a", "q-07")
	b.Do(chromedp.Reload())
	b.Click(table, "Pause")
	b.Submit("Pause the schedule")
	b.SeeCell("Schedules", "daily", "State", "paused")
	inspect(b, "all schedules", loadAxe(b))
	b.Click(table, "q-07")
	b.See(queueTabs+" [aria-current]", "Schedules 1")
}
