//go:build linux

package fault

import (
	"net/url"
	"strings"
	"testing"

	"github.com/chromedp/chromedp/kb"
	"github.com/stretchr/testify/require"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
)

// markup returns a text for a field. As HTML, the text would end an attribute, make elements and open a dialog.
func markup(field string) string {
	return `"'><x-made>` + field + `</x-made><img src=x onerror=alert(1)>&lt;`
}

// seeLiterally waits for the markup of each field as text, and checks that no element was made of any markup.
func (b *browser) seeLiterally(css string, fields ...string) {
	b.t.Helper()
	for _, field := range fields {
		b.see(css, markup(field))
	}
	made, err := evaluate[int](b, `() => document.querySelectorAll('x-made, img[src=x], [onerror]').length`)
	require.NoError(b.t, err)
	require.Zero(b.t, made, "elements were made of a user's text")
}

// TestConsoleMarkup puts markup and odd bytes into every field that users fill.
func TestConsoleMarkup(t *testing.T) {
	needsBrowser(t)
	t.Parallel()
	f := newSingleServer(t)
	c := f.client(client.Options{})
	q := backstage{t, c, "orders"}.create(1, &tierqv1.QueueOptions{Ordering: tierqv1.Ordering_ORDERING_KEY})
	q.populate(client.Message{
		Body: []byte(markup("body")), Key: []byte(markup("key")),
		Headers: []client.Header{{Name: markup("name"), Value: []byte(markup("value"))}},
	}, markup("consumer"), markup("reason"))
	b := newBrowser(t, f.host(1))
	b.open("")
	seeStoredMarkup(b)
	seeTypedMarkup(b)
	seeMarkupOfAddresses(b)
	seeOddBodies(b, backstage{t, c, "odd"}.create(1, nil))
	seePolicyInForce(b)
}

func seeStoredMarkup(b *browser) {
	b.visit("queues/orders")
	b.seeLiterally(tableNamed("Messages"), "body", "key")
	b.seeLiterally(".detail", "body", "key", "name", "value")
	b.seeLiterally(tableNamed("Consumers"), "consumer")
	b.fill("main", "What to explain", "the key")
	b.fill("main", "the key", markup("key"))
	b.click("main", "Explain")
	b.seeLiterally(".chain", "key", "consumer")

	b.visit("dead/orders")
	b.seeLiterally(tableNamed("Reasons"), "reason")
	b.seeLiterally(".detail", "body", "key", "name", "value", "reason")
	b.click(tableNamed("Reasons"), markup("reason"))
	b.seeLiterally("h2", "reason")
	b.click("main", "Remove for good")
	b.seeLiterally("dialog", "reason")

	b.visit("delayed/orders")
	b.seeLiterally(tableNamed("Delayed messages"), "key")
	b.seeLiterally(".detail", "body", "key", "name", "value")
}

func seeTypedMarkup(b *browser) {
	b.visit("access")
	b.click("main", "Create a token")
	b.fill("dialog", "Name", markup("token"))
	b.click("dialog", "Create the token")
	b.see("dialog [role=status]")
	b.click("dialog", "Close")
	b.seeLiterally(tableNamed("Tokens"), "token")

	// No name may hold markup, so the page shows the name only in the fleet's refusal.
	for _, form := range [][2]string{{"access", "tenant"}, {"queues", "queue"}, {"queues/orders", "group"}} {
		b.visit(form[0])
		b.click("main", "Create a "+form[1])
		b.fill("dialog", "Name", "<x-made>")
		b.click("dialog", "Create the "+form[1])
		b.see("dialog [role=alert]", "refused", "<x-made>")
		b.seeLiterally("dialog")
	}

	b.visit("")
	b.fill("header", "Find a queue", markup("search"))
	b.press(kb.Enter)
	b.see("main", "No queue matches")
	b.until("the search", `text => named('input', 'Filter queues')?.value === text ? '' : 'another text'`,
		markup("search"))
	b.seeLiterally("main")
}

func seeMarkupOfAddresses(b *browser) {
	escaped := url.PathEscape(markup("address"))
	for _, place := range []string{"queues/" + escaped, "events?event=" + url.QueryEscape(markup("address"))} {
		b.visit(place)
		b.seeLiterally("h1", "address")
	}
	query := url.QueryEscape(markup("address"))
	for _, place := range []string{
		escaped, "dead/" + escaped, "delayed/" + escaped, "dead/orders?group=" + query, "queues/orders?tenant=" + query,
		"queues?view=" + query + "&by=" + query + "&page=" + query,
		"queues/%E0%A4%A", "queues/orders?tenant=%E2%80%AE%0A",
	} {
		b.visit(place)
		b.seeLiterally("main")
	}
}

func seeOddBodies(b *browser, q backstage) {
	q.publish(
		client.Message{Body: []byte("\xff\x00<b>")},
		client.Message{Body: []byte("pay \u202egnp.exe\x1b[2J\r"), Key: []byte("\u2066key\a")},
		client.Message{Body: []byte(`{"id":12345678901234567891,"id":1.10,"s":"a, b: [\"c\"]"}`)},
	)
	b.visit("queues/" + q.name)
	b.click(tableNamed("Messages"), "1")
	b.see(".detail", "binary", "ff 00 3c 62 3e")
	b.click(tableNamed("Messages"), "2")
	b.seeExactly(".detail pre", `pay \u202egnp.exe\u001b[2J\u000d`)
	b.see(".detail", `\u2066key\u0007`)
	require.False(b.t, strings.ContainsAny(b.read("main"), "\u202e\u2066\x1b\a\x00"), "a control character is drawn")
	b.click(tableNamed("Messages"), "3")
	b.seeExactly(".detail pre",
		"{\n  \"id\": 12345678901234567891,\n  \"id\": 1.10,\n  \"s\": \"a, b: [\\\"c\\\"]\"\n}")
}

// seePolicyInForce shows that not even a script of the page can make markup, and that the record notices an attempt.
func seePolicyInForce(b *browser) {
	require.Empty(b.t, b.record.takeComplaints())
	_, err := evaluate[string](b, `() => document.createElement('p').innerHTML = '<b></b>'`)
	require.ErrorContains(b.t, err, "TrustedHTML")
	holds(b.t, "the record has the violation", func() bool {
		return strings.Contains(strings.Join(b.record.takeComplaints(), " "), "TrustedHTML")
	})
}
