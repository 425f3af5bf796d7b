//go:build linux

package fault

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
)

const axeFile = "../../node/internal/console/page/node_modules/axe-core/axe.min.js"

// TestConsoleAccessibility looks at every screen, empty and full: with axe-core in both themes, and on a phone.
func TestConsoleAccessibility(t *testing.T) {
	needsBrowser(t)
	t.Parallel()
	f := newFleet(t, 2, 1)
	b := newBrowser(t, f.host(1))
	b.open("")
	axe := b.loadAxe()
	for _, screen := range consoleScreens {
		b.visit(screen)
		b.inspect("empty "+screen, axe)
	}

	c, long := f.client(client.Options{}), strings.Repeat("long", 15)
	q := backstage{t, c, "orders-" + long}.create(1, nil)
	q.populate(client.Message{
		Body: []byte(`{"text":"` + long + long + `"}`), Key: []byte(long),
		Headers: []client.Header{{Name: long, Value: []byte(long)}},
	}, long, long+long)
	require.NoError(t, c.PutTenant(t.Context(), &tierqv1.Tenant{Name: long, MaxQueues: 5}))
	_, err := c.CreateToken(t.Context(), &tierqv1.Token{Tenant: long, Name: long, Roles: []string{"admin"}})
	require.NoError(t, err)
	sendByKeyboard(b, q)
	f.host(2).kill()
	for _, screen := range [][2]string{
		{"queues", "table.queues"}, {"dead", ".detail"}, {"delayed", ".detail"}, {"hosts", "table .bad"},
		{"events", ".events li"}, {"access", tableNamed("Tokens")}, {"", "main:has([data-check]) canvas"},
		{"queues/" + q.name, "main:has(.detail) canvas"},
	} {
		b.visit(screen[0])
		b.see(screen[1])
		b.inspect("full "+screen[0], axe)
	}
	b.click("main", "Purge")
	b.see("dialog")
	b.inspect("a dialog", axe)
}

// loadAxe returns false if axe-core is not installed. Its subtest then says why the checks are skipped.
func (b *browser) loadAxe() (loaded bool) {
	var source []byte
	b.t.Run("axe-core", func(t *testing.T) {
		var err error
		if source, err = os.ReadFile(axeFile); errors.Is(err, fs.ErrNotExist) {
			lacks(t, "axe-core is missing: run `npm ci --ignore-scripts` in node/internal/console/page")
		}
		require.NoError(t, err)
	})
	if source != nil {
		b.do(chromedp.Evaluate[chromedp.Void](string(source)))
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

func (b *browser) inspect(what string, axe bool) {
	b.t.Helper()
	for _, theme := range []string{"light", "dark"} {
		_, err := chromedp.Call(b.ctx, emulation.SetEmulatedMedia, emulation.SetEmulatedMediaParams{
			Features: []*emulation.MediaFeature{{Name: "prefers-color-scheme", Value: theme}},
		})
		require.NoError(b.t, err)
		b.see("html[data-theme=" + theme + "]")
		if axe {
			found := awaitPage(b, "axe-core", axeFindings, nil, finished)
			assert.Empty(b.t, found, "%s, %s", what, theme)
		}
	}
	b.do(chromedp.EmulateViewport(375, 700))
	b.until("a phone's width", `() => innerWidth === 375 ? '' : 'another width'`)
	assert.Empty(b.t, awaitPage(b, "the widths", tooWide, nil, finished), "%s scrolls sideways on a phone", what)
	b.do(chromedp.EmulateViewport(1280, 900))
}

// tabTo presses Tab, and Enter on the element with this name, until the result is visible.
func (b *browser) tabTo(name, result string) {
	b.t.Helper()
	holds(b.t, "Tab reaches "+name, func() bool {
		b.press(kb.Tab)
		if focused, err := evaluate[string](b, `() => nameOf(document.activeElement)`); err == nil && focused == name {
			b.press(kb.Enter)
		}
		done, err := evaluate[bool](b, `css => shown(css).length > 0`, result)
		return err == nil && done
	})
}

func sendByKeyboard(b *browser, q backstage) {
	b.press("gq")
	b.see("table.queues", q.name)
	b.tabTo(q.name, "[data-figure]")
	b.tabTo("Send a message", "dialog textarea:focus")
	b.press("by keys")
	b.tabTo("Send", "dialog [aria-busy=true], .notice")
	b.see(".notice", "address 5")
	holds(b.t, "the message is stored", func() bool {
		all := q.stored()
		return len(all) == 5 && string(all[4].Body) == "by keys"
	})
	b.click(".notice", "Dismiss")
}
