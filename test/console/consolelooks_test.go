//go:build linux && integration

package console

import (
	"errors"
	"io/fs"
	"os"
	"strings"
	"testing"

	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/test/internal/browser"
	"github.com/tierq/tierq/test/internal/rig"
)

const axeFile = "../../node/internal/console/page/node_modules/axe-core/axe.min.js"

// TestConsoleAccessibility looks at every screen, empty and full: with axe-core in both themes, and on a phone.
func TestConsoleAccessibility(t *testing.T) {
	browser.Require(t)
	t.Parallel()
	f := rig.NewFleet(t, 2, 1)
	b := browser.New(t, f.Host(1))
	b.Open("")
	axe := loadAxe(b)
	for _, screen := range consoleScreens {
		b.Visit(screen)
		inspect(b, "empty "+screen, axe)
	}

	c, long := f.Client(client.Options{}), strings.Repeat("long", 15)
	q := backstage{t, c, "orders-" + long}.create(1, nil)
	q.populate(client.Message{
		Body: []byte(`{"text":"` + long + long + `"}`), Key: []byte(long),
		Headers: []client.Header{{Name: long, Value: []byte(long)}},
	}, long, long+long)
	require.NoError(t, c.PutTenant(t.Context(), &tierqv1.Tenant{Name: long, MaxQueues: 5}))
	_, err := c.CreateToken(t.Context(), &tierqv1.Token{Tenant: long, Name: long, Roles: []string{"admin"}})
	require.NoError(t, err)
	sendByKeyboard(b, q)
	f.Host(2).Kill()
	for _, screen := range [][2]string{
		{"queues", "table.queues"}, {"dead", ".jobs"}, {"delayed", ".detail"}, {"hosts", "table .bad"},
		{"events", ".events li"}, {"access", browser.TableNamed("Tokens")}, {"", "main:has([data-check]) canvas"},
		{"queues/" + q.name + "?tab=groups", browser.TableNamed("Consumers")},
		{"queues/" + q.name + "?tab=metrics", "canvas"}, {"queues/" + q.name + "?tab=partitions", "table"},
		{"queues/" + q.name + "?group=*", ".jobs"}, {"queues/" + q.name, ".jobs .badge"},
	} {
		b.Visit(screen[0])
		b.See(screen[1])
		inspect(b, "full "+screen[0], axe)
	}
	search(b, "Key", long)
	b.SeeCell("Messages", "1", "State", "dead")
	tick(b, browser.TableNamed("Messages"), 0)
	b.Click(browser.TableNamed("Messages"), "1")
	b.Click("main", "Needs attention")
	inspect(b, "a search", axe)
	b.Click("main", "Purge")
	b.See("dialog")
	inspect(b, "a dialog", axe)
}

// loadAxe returns false if axe-core is not installed. Its subtest then says why the checks are skipped.
func loadAxe(b *browser.Browser) (loaded bool) {
	var source []byte
	b.T.Run("axe-core", func(t *testing.T) {
		var err error
		if source, err = os.ReadFile(axeFile); errors.Is(err, fs.ErrNotExist) {
			browser.Lacks(t, "axe-core is missing: run `npm ci --ignore-scripts` in node/internal/console/page")
		}
		require.NoError(t, err)
	})
	if source != nil {
		b.Do(chromedp.Evaluate[chromedp.Void](string(source)))
	}
	return source != nil
}

// axeFindings returns the serious and critical findings, or null if the page has hidden its figures meanwhile.
const axeFindings = `async () => {
	const {violations} = await axe.run({resultTypes: ['violations'], preload: false});
	if (shown('.loading, [role=alert] h1').length > 0) return null;
	return violations.filter(v => ['serious', 'critical'].includes(v.impact))
		.flatMap(v => v.nodes.map(n => v.id + ' at ' + n.target + ': ' + n.failureSummary));
}`

// tooWide is like axeFindings, and returns what scrolls sideways. A plot takes its new width in the next frame.
const tooWide = `async () => {
	for (let i = 0; i < 3; i++) await new Promise(requestAnimationFrame);
	if (shown('.loading, [role=alert] h1').length > 0) return null;
	return shown('html, dialog').filter(e => e.scrollWidth > e.clientWidth).map(e => e.tagName + ' ' + e.scrollWidth);
}`

func finished(found []string) bool { return found != nil }

func inspect(b *browser.Browser, what string, axe bool) {
	b.T.Helper()
	for _, theme := range []string{"light", "dark"} {
		_, err := chromedp.Call(b.Ctx, emulation.SetEmulatedMedia, emulation.SetEmulatedMediaParams{
			Features: []*emulation.MediaFeature{{Name: "prefers-color-scheme", Value: theme}},
		})
		require.NoError(b.T, err)
		b.See("html:is([data-theme=" + theme + "], :has(.manual))") // The runbook runs no script.
		if axe {
			found := browser.Await(b, "axe-core", axeFindings, nil, finished)
			assert.Empty(b.T, found, "%s, %s", what, theme)
		}
	}
	b.Do(chromedp.EmulateViewport(375, 700))
	b.Until("a phone's width", `() => innerWidth === 375 ? '' : 'another width'`)
	assert.Empty(b.T, browser.Await(b, "the widths", tooWide, nil, finished), "%s scrolls sideways on a phone", what)
	b.Do(chromedp.EmulateViewport(1280, 900))
}

// tabTo presses Tab, and Enter on the element with this name, until the result is visible.
func tabTo(b *browser.Browser, name, result string) {
	b.T.Helper()
	holds(b.T, "Tab reaches "+name, func() bool {
		b.Press(kb.Tab)
		if focused, err := browser.Evaluate[string](b, `() => nameOf(document.activeElement)`); err == nil &&
			focused == name {
			b.Press(kb.Enter)
		}
		done, err := browser.Evaluate[bool](b, `css => shown(css).length > 0`, result)
		return err == nil && done
	})
}

func sendByKeyboard(b *browser.Browser, q backstage) {
	b.Press("gq")
	b.See("table.queues", q.name)
	tabTo(b, q.name, "[data-figure]")
	tabTo(b, "Send a message", "dialog textarea:focus")
	b.Press("by keys")
	tabTo(b, "Send", "dialog [aria-busy=true], .notice")
	b.See(".notice", "address 5")
	holds(b.T, "the message is stored", func() bool {
		all := q.stored()
		return len(all) == 5 && string(all[4].Body) == "by keys"
	})
	b.Click(".notice", "Dismiss")
}

// consoleScreens are the screens that need no queue.
var consoleScreens = []string{"", "queues", "dead", "delayed", "schedules", "hosts", "events", "access"}
