//go:build linux

package fault

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/chromedp/chromedp"
	"github.com/stretchr/testify/require"
)

// shownWithin bounds each wait for the page. The page hides its figures while a call is slow, so every look and every
// click is repeated until its element is visible.
const shownWithin = 60 * time.Second

// pageHelpers are in scope for each script of evaluate.
const pageHelpers = `
const shown = css => [...document.querySelectorAll(css)].filter(e => e.checkVisibility());
const words = e => e.innerText.replace(/\s+/g, ' ').trim();
const nameOf = e => e.ariaLabel ?? words(e.labels?.[0] ?? e);
const named = (css, name) => {
	const all = shown(css);
	return all.find(e => nameOf(e) === name) ?? all.find(e => nameOf(e).startsWith(name));
};`

// evaluate calls a JavaScript function in the page. The DevTools protocol runs it, so the page's policy stays in force.
func evaluate[T any](b *browser, function string, args ...any) (result T, err error) {
	list, err := json.Marshal(append([]any{}, args...))
	if err != nil {
		return result, err
	}
	ctx, cancel := context.WithTimeout(b.ctx, shownWithin)
	defer cancel()
	script := fmt.Sprintf("(() => {%s\nreturn (%s)(...%s)})()", pageHelpers, function, list)
	return chromedp.Run(ctx, chromedp.Evaluate[T](script, chromedp.EvalAwaitPromise))
}

func (b *browser) do(steps ...chromedp.Action[chromedp.Void]) {
	b.t.Helper()
	ctx, cancel := context.WithTimeout(b.ctx, shownWithin)
	defer cancel()
	require.NoError(b.t, chromedp.Do(ctx, steps...))
}

// until repeats a JavaScript function until it returns the empty text. Any other text says what is missing.
func (b *browser) until(what, function string, args ...any) {
	b.t.Helper()
	awaitPage(b, what, function, args, func(missing string) bool { return missing == "" })
}

// awaitPage repeats a JavaScript function until its result is good, and returns that result.
func awaitPage[T any](b *browser, what, function string, args []any, good func(T) bool) (result T) {
	b.t.Helper()
	eventually(b.t, shownWithin, what, func() (err error) {
		if result, err = evaluate[T](b, function, args...); err != nil || good(result) {
			return err
		}
		return fmt.Errorf("the page has: %.2000s", fmt.Sprint(result))
	})
	return result
}

// open loads the console anew, at an address such as "queues/orders".
func (b *browser) open(place string) {
	b.t.Helper()
	b.do(chromedp.Navigate("about:blank"), chromedp.Navigate(b.origin+"/console/#/"+place))
}

// visit changes the address of the loaded console, and waits until the screen has all its answers.
func (b *browser) visit(place string) {
	b.t.Helper()
	b.until("the address "+place, `place => new Promise(done => {
		const old = location.href;
		location.hash = '#/' + place;
		if (location.href === old) done('');
		else addEventListener('hashchange', () => setTimeout(done, 0, ''), {once: true});
	})`, place)
	b.awaitLoaded()
}

func (b *browser) awaitLoaded() {
	b.t.Helper()
	b.until("the screen is loaded",
		`() => shown('main h1').length ? shown('.loading').map(words).join() : 'no heading'`)
}

// click presses the link or button within scope that has this name, or else one whose name begins so. The search and
// the click are one step, so that no redraw can move the element between them.
func (b *browser) click(scope, name string) {
	b.t.Helper()
	b.until("a click on "+name, `(scope, name) => {
		const e = named(scope + ' :is(a, button, summary)', name);
		if (!e || e.disabled) return e ? 'it is disabled' : 'no such element';
		e.scrollIntoView({block: 'center'});
		const box = e.getClientRects()[0];
		const top = document.elementFromPoint(box.x + box.width / 2, box.y + box.height / 2);
		if (!e.contains(top)) return 'it is covered';
		e.focus();
		e.click();
		return '';
	}`, scope, name)
}

// fill replaces the text, or the choice, of the field within scope that has this label.
func (b *browser) fill(scope, label, text string) {
	b.t.Helper()
	b.until("the field "+label, `(scope, label, text) => {
		const e = named(scope + ' :is(input, textarea, select)', label);
		if (!e) return 'no such field';
		e.focus();
		if (document.activeElement !== e) return 'it takes no focus';
		if (e instanceof HTMLSelectElement) {
			e.value = text;
			e.dispatchEvent(new Event('input', {bubbles: true}));
		} else {
			e.select();
			document.execCommand(text ? 'insertText' : 'delete', false, text);
		}
		return e.value === text ? '' : 'it holds ' + e.value;
	}`, scope, label, text)
}

func (b *browser) press(keys string) {
	b.t.Helper()
	b.do(chromedp.KeyEvent(keys))
}

func hasAll(text string, pieces []string) bool {
	return !slices.ContainsFunc(pieces, func(piece string) bool { return !strings.Contains(text, piece) })
}

// see waits for a visible element whose text has all pieces. White space in the text counts as one space.
func (b *browser) see(css string, pieces ...string) {
	b.t.Helper()
	awaitPage(b, fmt.Sprintf("%s shows %q", css, pieces), `css => shown(css).map(words)`, []any{css},
		func(texts []string) bool {
			return slices.ContainsFunc(texts, func(text string) bool { return hasAll(text, pieces) })
		})
}

// seeExactly waits until the visible elements have these texts, character for character.
func (b *browser) seeExactly(css string, want ...string) {
	b.t.Helper()
	awaitPage(b, fmt.Sprintf("%s is %q", css, want), `css => shown(css).map(e => e.textContent)`, []any{css},
		func(texts []string) bool { return slices.Equal(texts, want) })
}

// seeNone waits until no such element is visible.
func (b *browser) seeNone(css string) {
	b.t.Helper()
	b.seeExactly(css)
}

// read waits for a visible element and returns its text.
func (b *browser) read(css string) string {
	b.t.Helper()
	return awaitPage(b, css, `css => shown(css).map(e => e.textContent)`, []any{css},
		func(texts []string) bool { return len(texts) > 0 })[0]
}

func tableNamed(label string) string { return fmt.Sprintf("table[aria-label=%q]", label) }

// seeCell waits for a row whose first cell begins with row, and whose cell in a column has this text.
func (b *browser) seeCell(table, row, column, want string) {
	b.t.Helper()
	b.until(fmt.Sprintf("%s of %s in %s is %q", column, row, table, want), `(css, row, column, want) => {
		const [table] = shown(css);
		if (!table) return 'no such table';
		const [head, ...rows] = [...table.rows].map(r => [...r.cells].map(words));
		const found = rows.some(r => r[0].startsWith(row) && r[head.indexOf(column)] === want);
		return found ? '' : JSON.stringify([head, ...rows]);
	}`, tableNamed(table), row, column, want)
}

func (b *browser) seeFigure(name, want string) {
	b.t.Helper()
	b.seeExactly(fmt.Sprintf("[data-figure=%q]", name), want)
}

func (b *browser) seeDisabled(scope, button string) {
	b.t.Helper()
	b.until(button+" is disabled", `(css, name) => named(css, name)?.disabled ? '' : 'it is not'`,
		scope+" button", button)
}

// submit presses a dialog's button, and waits until the action is done and the dialog is gone.
func (b *browser) submit(button string) {
	b.t.Helper()
	b.click("dialog", button)
	b.seeNone("dialog")
}

// consoleScreens are the screens that need no queue.
var consoleScreens = []string{"", "queues", "dead", "delayed", "hosts", "events", "access"}
