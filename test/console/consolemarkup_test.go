//go:build linux && integration

package console

import (
	"net/url"
	"strings"
	"testing"

	"github.com/chromedp/chromedp/kb"
	"github.com/stretchr/testify/require"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/test/internal/browser"
)

// markup returns a text for a field. As HTML, the text would end an attribute, make elements and open a dialog.
func markup(field string) string {
	return `"'><x-made>` + field + `</x-made><img src=x onerror=alert(1)>&lt;`
}

// seeLiterally waits for the markup of each field as text, and checks that no element was made of any markup.
func seeLiterally(b *browser.Browser, css string, fields ...string) {
	b.T.Helper()
	for _, field := range fields {
		b.See(css, markup(field))
	}
	made, err := browser.Evaluate[int](b, `() => document.querySelectorAll('x-made, img[src=x], [onerror]').length`)
	require.NoError(b.T, err)
	require.Zero(b.T, made, "elements were made of a user's text")
}

// TestConsoleMarkup puts markup and odd bytes into every field that users fill.
func TestConsoleMarkup(t *testing.T) {
	browser.Require(t)
	t.Parallel()
	f := newSingleServer(t)
	c := f.Client(client.Options{})
	q := backstage{t, c, "orders"}.create(1, &tierqv1.QueueOptions{Ordering: tierqv1.Ordering_ORDERING_KEY})
	q.populate(client.Message{
		Body: []byte(markup("body")), Key: []byte(markup("key")),
		Headers: []client.Header{
			{Name: markup("name"), Value: []byte(markup("value"))}, {Name: "kind", Value: []byte(markup("kind"))},
		},
	}, markup("consumer"), markup("reason"))
	b := browser.New(t, f.Host(1))
	b.Open("")
	seeStoredMarkup(b)
	seeTypedMarkup(b)
	seeMarkupOfAddresses(b)
	seeOddBodies(b, backstage{t, c, "odd"}.create(1, nil))
	seePolicyInForce(b)
}

func seeStoredMarkup(b *browser.Browser) {
	b.Visit("queues/orders")
	seeLiterally(b, browser.TableNamed("Messages"), "body", "key", "kind", "reason")
	b.Click(browser.TableNamed("Messages"), "1")
	seeLiterally(b, ".detail", "body", "key", "name", "value", "reason")
	b.Click(queueTabs, "Groups")
	seeLiterally(b, browser.TableNamed("Consumers"), "consumer")
	b.Fill("main", "What to explain", "the key")
	b.Fill("main", "the key", markup("key"))
	b.Click("main", "Explain")
	seeLiterally(b, ".chain", "key", "consumer")

	b.Visit("dead/orders")
	seeLiterally(b, browser.TableNamed("Errors"), "reason")
	b.Click(browser.TableNamed("Dead letters"), "1")
	seeLiterally(b, ".detail", "body", "key", "name", "value", "reason")
	b.Click(browser.TableNamed("Errors"), markup("reason"))
	seeLiterally(b, "h2", "reason")
	b.Click("main", "Remove permanently")
	seeLiterally(b, "dialog", "reason")

	b.Visit("delayed/orders")
	seeLiterally(b, browser.TableNamed("Delayed messages"), "key")
	seeLiterally(b, ".detail", "body", "key", "name", "value")
}

func seeTypedMarkup(b *browser.Browser) {
	b.Visit("access")
	b.Click("main", "Create a token")
	b.Fill("dialog", "Name", markup("token"))
	b.Click("dialog", "Create the token")
	b.See("dialog [role=status]")
	b.Click("dialog", "Close")
	seeLiterally(b, browser.TableNamed("Tokens"), "token")

	// No name may hold markup, so the page shows the name only in the fleet's refusal.
	for _, form := range [][2]string{
		{"access", "tenant"}, {"queues", "queue"}, {"queues/orders?tab=groups", "group"},
	} {
		b.Visit(form[0])
		b.Click("main", "Create a "+form[1])
		b.Fill("dialog", "Name", "<x-made>")
		b.Click("dialog", "Create the "+form[1])
		b.See("dialog [role=alert]", "refused", "<x-made>")
		seeLiterally(b, "dialog")
	}

	b.Visit("")
	b.Fill("header", "Find a queue or job id", markup("search"))
	b.Press(kb.Enter)
	b.See("main", "No queue matches")
	b.Until("the search", `text => named('input', 'Filter queues')?.value === text ? '' : 'another text'`,
		markup("search"))
	seeLiterally(b, "main")
}

func seeMarkupOfAddresses(b *browser.Browser) {
	escaped := url.PathEscape(markup("address"))
	for _, place := range []string{"queues/" + escaped, "events?event=" + url.QueryEscape(markup("address"))} {
		b.Visit(place)
		seeLiterally(b, "h1", "address")
	}
	query := url.QueryEscape(markup("address"))
	for _, place := range []string{
		escaped, "dead/" + escaped, "delayed/" + escaped, "dead/orders?group=" + query, "queues/orders?tenant=" + query,
		"queues?view=" + query + "&by=" + query + "&page=" + query,
		"queues/orders?group=" + query, "queues/orders?tab=" + query + "&state=" + query + "&text=" + query,
		"queues/orders?from=" + query, "schedules?find=" + query + "&page=" + query,
		"queues/%E0%A4%A", "queues/orders?tenant=%E2%80%AE%0A",
	} {
		b.Visit(place)
		seeLiterally(b, "main")
	}
}

func seeOddBodies(b *browser.Browser, q backstage) {
	q.publish(
		client.Message{Body: []byte("\xff\x00<b>")},
		client.Message{Body: []byte("pay \u202egnp.exe\x1b[2J\r"), Key: []byte("\u2066key\a")},
		client.Message{Body: []byte(`{"id":12345678901234567891,"id":1.10,"s":"a, b: [\"c\"]"}`)},
	)
	b.Visit("queues/" + q.name)
	b.Click(browser.TableNamed("Messages"), "1")
	b.See(".detail", "binary", "ff 00 3c 62 3e")
	b.Click(browser.TableNamed("Messages"), "2")
	b.SeeExactly(".detail pre", `pay \u202egnp.exe\u001b[2J\u000d`)
	b.See(".detail", `\u2066key\u0007`)
	require.False(b.T, strings.ContainsAny(b.Read("main"), "\u202e\u2066\x1b\a\x00"), "a control character is drawn")
	b.Click(browser.TableNamed("Messages"), "3")
	b.SeeExactly(".detail pre",
		"{\n  \"id\": 12345678901234567891,\n  \"id\": 1.10,\n  \"s\": \"a, b: [\\\"c\\\"]\"\n}")
}

// seePolicyInForce shows that not even a script of the page can make markup, and that the record notices an attempt.
func seePolicyInForce(b *browser.Browser) {
	require.Empty(b.T, b.Record.TakeComplaints())
	_, err := browser.Evaluate[string](b, `() => document.createElement('p').innerHTML = '<b></b>'`)
	require.ErrorContains(b.T, err, "TrustedHTML")
	holds(b.T, "the record has the violation", func() bool {
		return strings.Contains(strings.Join(b.Record.TakeComplaints(), " "), "TrustedHTML")
	})
}
