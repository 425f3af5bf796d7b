//go:build linux && integration

package console

import (
	"fmt"

	"github.com/chromedp/chromedp"
	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/test/internal/browser"
)

// bury lets messages with numbered bodies die in order. The reason of each is made of its body.
func (q backstage) bury(n int, prefix string, reason func(body string) string) {
	q.t.Helper()
	for i := range n {
		q.publish(client.Message{Body: []byte(fmt.Sprint(prefix, i))})
	}
	for _, d := range q.take(n, "") {
		q.reject(d, reason(string(d.Body)))
	}
}

// actOnLetters works on letters in the group, and then on letters in a dead-letter queue.
func (a actor) actOnLetters() {
	a.q = backstage{a.T, a.q.c, a.q.name + "-letters"}.create(1, nil)
	a.oneOfSix("main nav", "Dead letters")
	a.Click("main", "Remove permanently")
	a.destroy("Remove permanently", a.q.name, "PurgeDeadLetters")
	a.awaitDead(nil)

	dead := backstage{a.T, a.q.c, a.q.name + "-dead"}.create(1, nil)
	groups, err := a.q.c.ListGroups(a.T.Context(), a.q.name)
	require.NoError(a.T, err)
	groups[0].Config.DeadLetterQueue = dead.name
	_, err = a.q.c.ConfigureGroup(a.T.Context(), a.q.name, groups[0].Name, groups[0].Config, groups[0].ConfigVersion)
	require.NoError(a.T, err)
	a.oneOfSix(".sources", "Moved dead letters")
	a.Visit("queues/" + a.q.name)
	a.Click(stateTabs, "Dead 4")
	a.See(browser.TableNamed("Moved dead letters"), "job 1")
	search(a.Browser, "Text in the body", "job")
	a.See("main", "leaves out the dead letters that have moved to "+dead.name)
	a.Click("main", "Count the dead letters by error")
	a.See("main", "4 of these are in the dead-letter queue "+dead.name)
	a.outliveThePage()
	a.Click("main", "Remove all from there")
	a.destroy("Remove permanently", a.q.name, "PurgeMovedLetters")
	a.Open("dead/" + a.q.name)
	a.See("main", "The group has no dead letters")
}

// oneOfSix retries one of six letters with the same reason, and removes another.
func (a actor) oneOfSix(queues, table string) {
	a.q.bury(6, "job ", func(string) string { return "exit status 1" })
	a.Visit("dead")
	a.Click(queues, a.q.name)
	a.SeeCell("Errors", "exit status 1", "Messages", "6")
	rows := browser.TableNamed(table)
	a.See(rows, "job 0", "job 5")
	tick(a.Browser, rows, 3)
	a.Click(".ticked", "Redrive")
	a.finish("Redrive")
	require.Equal(a.T, "job 3", string(a.q.take(1, "")[0].Body))
	a.SeeCell("Errors", "exit status 1", "Messages", "5")

	a.SeeNone(".ticked")
	tick(a.Browser, rows, 0)
	a.Click(".ticked", "Remove")
	a.destroy("Remove permanently", a.q.name, "Purge")
	a.Open("dead/" + a.q.name)
	a.SeeCell("Errors", "exit status 1", "Messages", "4")
	a.SeeExactly(rows+" tbody .body", "job 1", "job 2", "job 4", "job 5")
}

// outliveThePage starts a redrive by a typed reason, which goes on without the page and is stopped from a new one.
func (a actor) outliveThePage() {
	a.q.bury(30, "user", func(body string) string { return "smtp 550: " + body })
	a.Fill("main", "Error begins with", "smtp 550")
	a.See("main", "This includes 30 longer errors")
	a.Fill(".redrive", "At most", "1")
	a.Click(".redrive", "Redrive")
	a.See(".task", "of 30 redriven")
	a.Do(chromedp.Navigate("about:blank"))
	a.q.take(2, "")

	a.Open("dead/" + a.q.name)
	a.See(".task", "of 30 redriven", "continues", "smtp 550")
	a.Click(".task", "Stop")
	a.finish("Stop the redrive")
	a.See(".task", "Stopped")
	a.SeeCell("Errors", "exit status 1", "Messages", "4")
}
