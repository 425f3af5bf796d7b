//go:build linux && (integration || examples)

package browser

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/chromedp/chromedp"
	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/test/internal/rig"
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

// Evaluate calls a JavaScript function in the page. The DevTools protocol runs it, so the page's policy stays in force.
func Evaluate[T any](b *Browser, function string, args ...any) (result T, err error) {
	list, err := json.Marshal(append([]any{}, args...))
	if err != nil {
		return result, err
	}
	ctx, cancel := context.WithTimeout(b.Ctx, shownWithin)
	defer cancel()
	script := fmt.Sprintf("(() => {%s\nreturn (%s)(...%s)})()", pageHelpers, function, list)
	return chromedp.Run(ctx, chromedp.Evaluate[T](script, chromedp.EvalAwaitPromise))
}

// Do runs steps of chromedp, which must succeed.
func (b *Browser) Do(steps ...chromedp.Action[chromedp.Void]) {
	b.T.Helper()
	ctx, cancel := context.WithTimeout(b.Ctx, shownWithin)
	defer cancel()
	require.NoError(b.T, chromedp.Do(ctx, steps...))
}

// Until repeats a JavaScript function until it returns the empty text. Any other text says what is missing.
func (b *Browser) Until(what, function string, args ...any) {
	b.T.Helper()
	Await(b, what, function, args, func(missing string) bool { return missing == "" })
}

// Await repeats a JavaScript function until its result is good, and returns that result.
func Await[T any](b *Browser, what, function string, args []any, good func(T) bool) (result T) {
	b.T.Helper()
	rig.Eventually(b.T, shownWithin, what, func() (err error) {
		if result, err = Evaluate[T](b, function, args...); err != nil || good(result) {
			return err
		}
		return fmt.Errorf("the page has: %.2000s", fmt.Sprint(result))
	})
	return result
}

// Open loads the console anew, at an address such as "queues/orders".
func (b *Browser) Open(place string) {
	b.T.Helper()
	b.Do(chromedp.Navigate("about:blank"), chromedp.Navigate(b.Origin+"/console/#/"+place))
}

// Visit changes the address of the loaded console, and waits until the screen has all its answers.
func (b *Browser) Visit(place string) {
	b.T.Helper()
	b.Until("the address "+place, `place => new Promise(done => {
		const old = location.href;
		location.hash = '#/' + place;
		if (location.href === old) done('');
		else addEventListener('hashchange', () => setTimeout(done, 0, ''), {once: true});
	})`, place)
	b.AwaitLoaded()
}

// AwaitLoaded waits until the screen has a heading and nothing is loading.
func (b *Browser) AwaitLoaded() {
	b.T.Helper()
	b.Until("the screen is loaded",
		`() => shown('main h1').length ? shown('.loading').map(words).join() : 'no heading'`)
}

// Click presses the link or button within scope that has this name, or else one whose name begins so. The search and
// the click are one step, so that no redraw can move the element between them.
func (b *Browser) Click(scope, name string) {
	b.T.Helper()
	b.Until("a click on "+name, `(scope, name) => {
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

// Fill replaces the text, or the choice, of the field within scope that has this label.
func (b *Browser) Fill(scope, label, text string) {
	b.T.Helper()
	b.Until("the field "+label, `(scope, label, text) => {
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

// Press sends keys to the element that has the focus.
func (b *Browser) Press(keys string) {
	b.T.Helper()
	b.Do(chromedp.KeyEvent(keys))
}

func hasAll(text string, pieces []string) bool {
	return !slices.ContainsFunc(pieces, func(piece string) bool { return !strings.Contains(text, piece) })
}

// See waits for a visible element whose text has all pieces. White space in the text counts as one space.
func (b *Browser) See(css string, pieces ...string) {
	b.T.Helper()
	Await(b, fmt.Sprintf("%s shows %q", css, pieces), `css => shown(css).map(words)`, []any{css},
		func(texts []string) bool {
			return slices.ContainsFunc(texts, func(text string) bool { return hasAll(text, pieces) })
		})
}

// SeeExactly waits until the visible elements have these texts, character for character.
func (b *Browser) SeeExactly(css string, want ...string) {
	b.T.Helper()
	Await(b, fmt.Sprintf("%s is %q", css, want), `css => shown(css).map(e => e.textContent)`, []any{css},
		func(texts []string) bool { return slices.Equal(texts, want) })
}

// SeeNone waits until no such element is visible.
func (b *Browser) SeeNone(css string) {
	b.T.Helper()
	b.SeeExactly(css)
}

// Read waits for a visible element and returns its text.
func (b *Browser) Read(css string) string {
	b.T.Helper()
	return Await(b, css, `css => shown(css).map(e => e.textContent)`, []any{css},
		func(texts []string) bool { return len(texts) > 0 })[0]
}

// TableNamed returns the CSS selector of the table with this label.
func TableNamed(label string) string { return fmt.Sprintf("table[aria-label=%q]", label) }

// SeeCell waits for a row whose first cell begins with row, and whose cell in a column has this text.
func (b *Browser) SeeCell(table, row, column, want string) {
	b.T.Helper()
	b.Until(fmt.Sprintf("%s of %s in %s is %q", column, row, table, want), `(css, row, column, want) => {
		const [table] = shown(css);
		if (!table) return 'no such table';
		const [head, ...rows] = [...table.rows].map(r => [...r.cells].map(words));
		const found = rows.some(r => r[0].startsWith(row) && r[head.indexOf(column)] === want);
		return found ? '' : JSON.stringify([head, ...rows]);
	}`, TableNamed(table), row, column, want)
}

// SeeFigure waits until a named figure has this text.
func (b *Browser) SeeFigure(name, want string) {
	b.T.Helper()
	b.SeeExactly(fmt.Sprintf("[data-figure=%q]", name), want)
}

// SeeDisabled waits until a button within scope is disabled.
func (b *Browser) SeeDisabled(scope, button string) {
	b.T.Helper()
	b.Until(button+" is disabled", `(css, name) => named(css, name)?.disabled ? '' : 'it is not'`,
		scope+" button", button)
}

// Submit presses a dialog's button, and waits until the action is done and the dialog is gone.
func (b *Browser) Submit(button string) {
	b.T.Helper()
	b.Click("dialog", button)
	b.SeeNone("dialog")
}
