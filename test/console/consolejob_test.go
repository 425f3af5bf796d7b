//go:build linux && integration

package console

import (
	"net/http"
	"net/url"
	"strings"
	"testing"

	"connectrpc.com/connect"
	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"
	"github.com/stretchr/testify/require"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/api/tierq/v1/tierqv1connect"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/test/internal/browser"
)

const pythonStack = `Traceback (most recent call last):
  File "/srv/app/venv/lib/python3.13/site-packages/tierq/_executor.py", line 94, in _call
    return handler(job)
  File "/srv/app/mail/jobs.py", line 41, in welcome
    smtp.send(template.render(user=users[job.payload["user"]]), timeout=settings.SMTP_TIMEOUT)
                                   ~~~~~^^^^^^^^^^^^^^^^^^^^^
KeyError: 'ann'`

func findJob(b *browser.Browser, text string) {
	b.T.Helper()
	b.Fill("header", "Find a queue or job id", text)
	b.Press(kb.Enter)
}

// TestConsoleJob follows one job on its page: through three failures, to a dead-letter queue, and to its end.
func TestConsoleJob(t *testing.T) {
	browser.Require(t)
	t.Parallel()
	f := newSingleServer(t)
	c := f.Client(client.Options{})
	mail, dlq := backstage{t, c, "mail"}.create(1, nil), backstage{t, c, "mail-dlq"}.create(1, nil)
	mail.createGroup("$default", &tierqv1.GroupConfig{MaxAttempts: 4, DeadLetterQueue: dlq.name})
	mail.publish(job("welcome", `{"user":"ann"}`))
	groups := tierqv1connect.NewGroupServiceClient(http.DefaultClient, "http://"+f.Host(1).API)
	fail := func(consumer, reason, detail string) {
		_, err := groups.Nack(t.Context(), connect.NewRequest(&tierqv1.NackRequest{
			Queue: mail.name, Receipts: []string{mail.take(1, consumer)[0].Receipt}, DelayMs: new(uint64),
			Reason: reason, Detail: detail,
		}))
		require.NoError(t, err)
	}
	fail(markup("consumer"), markup("reason"), markup("stack")+"\n\x1b[2J\u202e"+strings.Repeat("long", 100))
	fail("worker-1", "KeyError: 'ann'", pythonStack)
	fail("worker-2", "KeyError: 'ann'", pythonStack)

	b := browser.New(t, f.Host(1))
	b.Open("hosts")
	findJob(b, ` level=WARN msg="job failed" job="mail/0/1" attempt=3 `)
	b.SeeExactly("h1", "Job mail/0/1")
	b.Do(chromedp.Reload())
	axe := loadAxe(b)
	b.SeeExactly(".attempts h3", "Attempt 3 failed", "Attempt 2 failed", "Attempt 1 failed")
	b.See(".attempts li", "Attempt 3", "took", "on worker-2", "KeyError: 'ann'", `jobs.py", line 41`)
	seeUnscrolled(b, ".stack span", "line 41")
	b.See(".attempts li:has(details:not([open]))", "Attempt 2", "The same stack as above")
	seeLiterally(b, ".attempts", "consumer", "reason", "stack")
	b.See(".stack", `\u001b[2J\u202e`)
	b.See(".standings", "$default", "3 attempts used")
	b.See(".detail", "welcome", `"user": "ann"`, "mail/0/1@")
	inspect(b, "a job", axe)

	b.Visit("queues/mail")
	b.Click(browser.TableNamed("Messages"), "1")
	b.Click(".detail", "mail/0/1")
	b.See(".attempts")
	fail("worker-3", "the last", "last.py:7")
	b.See(".verdict", "has moved to mail-dlq/0/1")
	b.See(".verdict", "it is a dead letter from mail.")
	b.See(".attempts", "last.py:7", "line 41", "in mail/$default")
	inspect(b, "a job that has moved", axe)
	b.Visit("")
	b.SeeExactly("h1", "Dead letters wait in a dead-letter queue.")
	b.Visit("dead/mail")
	b.Click(browser.TableNamed("Moved dead letters"), "1")
	b.Click(".detail", "mail/0/1")
	b.Click(".verdict", "mail-dlq/0/1")
	b.SeeExactly("h1", "Job mail-dlq/0/1")
	b.See(".attempts", "last.py:7")
	dlq.reject(dlq.take(1, "")[0], "no use")
	b.See(".standings", "dead", "no use")
	_, err := c.PurgeDeadLetters(t.Context(), dlq.name, "", 1)
	require.NoError(t, err)
	b.See(".verdict", "has finished")
	b.SeeNone(".attempts")

	findJob(b, "mail/0/99")
	b.See(".problem", "UNKNOWN_MESSAGE")
	b.Visit("jobs/" + url.PathEscape(markup("address")))
	seeLiterally(b, "h1", "address")
	b.See(".problem", "QUEUE/PARTITION/ADDRESS")

	require.NoError(t, c.PutTenant(t.Context(), &tierqv1.Tenant{Name: "shop"}))
	backstage{t, f.Client(client.Options{Tenant: "shop"}), "bills"}.create(1, nil).publish(job("charge", "eve"))
	findJob(b, "bills/0/1")
	b.See(".problem", "UNKNOWN_QUEUE")
	b.Click("main .hint", "shop")
	b.See(".detail", "charge", "eve")
}

// showJob opens the page of a job, pastes its command, and returns to the queue.
func (a actor) showJob() {
	id := a.q.name + "/0/1"
	a.Visit("jobs/" + id)
	a.See(".verdict")
	require.Contains(a.T, a.paste("main"), id)
	a.Visit("queues/" + a.q.name)
}
