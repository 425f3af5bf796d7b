//go:build linux && integration

package console

import (
	"testing"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/test/internal/browser"
)

// TestConsoleKeepsTheUsersPlace changes a queue while its messages are on the screen. The page of the list, the open
// message, the selection and the typed search must stay.
func TestConsoleKeepsTheUsersPlace(t *testing.T) {
	browser.Require(t)
	t.Parallel()
	f := newSingleServer(t)
	c := f.Client(client.Options{})
	messages := browser.TableNamed("Messages")

	t.Run("first group", func(t *testing.T) {
		b, q := browser.New(t, f.Host(1)), backstage{t, c, "first"}.create(1, nil)
		q.publish(append(make([]client.Message, 15), client.Message{Body: []byte("last")})...)
		b.Open("queues/first")
		b.Click(".pager", "Next")
		b.Click(messages, "16")
		b.SeeExactly(".detail pre", "last")
		b.Fill(searchForm, "Text in the body", "half a wor")

		q.createGroup("$default", nil)
		b.See(".detail", "ready in $default", "last")
		b.Until("the typed search", `() => named('input', 'Text in the body')?.value === 'half a wor' ? '' : 'gone'`)
	})

	t.Run("second group", func(t *testing.T) {
		b, q := browser.New(t, f.Host(1)), backstage{t, c, "second"}.create(1, nil)
		q.publish(client.Message{})
		q.createGroup("workers", nil)
		b.Open("queues/second")
		b.SeeCell("Messages", "1", "State", "ready")
		tick(b, messages, 0)

		q.createGroup("$default", nil) // A new page would choose this group, because of its dead letter.
		q.reject(q.take(1, "")[0], "failed")
		b.See(queueTabs, "Groups 2")
		b.See(acts, "1 selected")
		b.See("main .command", "--group workers")

		b.Fill("main", "Group", "$default")
		b.SeeCell("Messages", "1", "State", "dead")
		b.SeeNone("input.tick:checked")
	})

	t.Run("hidden tab", func(t *testing.T) {
		b, q := browser.New(t, f.Host(1)), backstage{t, c, "hidden"}.create(1, nil)
		backstage{t, c, "dlq"}.create(1, nil)
		q.createGroup("$default", &tierqv1.GroupConfig{DeadLetterQueue: "dlq"})
		q.bury(1, "job ", func(string) string { return "failed" })
		b.Open("dead/hidden")
		tick(b, browser.TableNamed("Moved dead letters"), 0)

		setHidden(b, true)
		b.SeeNone("table")
		setHidden(b, false)
		b.See(".ticked", "1 selected")
	})
}

// setHidden tells the page that the user has gone to another tab, or has come back.
func setHidden(b *browser.Browser, hidden bool) {
	b.T.Helper()
	b.Until("the tab's visibility", `value => {
		Object.defineProperty(document, 'hidden', {value, configurable: true});
		document.dispatchEvent(new Event('visibilitychange'));
		return '';
	}`, hidden)
}
