//go:build linux && integration

package console

import (
	"testing"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/test/internal/browser"
	"github.com/tierq/tierq/test/internal/rig"
)

// TestConsoleCards adds one trouble after the other, and follows a remedy into the runbook.
func TestConsoleCards(t *testing.T) {
	browser.Require(t)
	t.Parallel()
	f := rig.NewFleet(t, 2, 1)
	c := f.Client(client.Options{})
	backstage{t, c, "pay"}.create(1, &tierqv1.QueueOptions{Durability: tierqv1.Durability_DURABILITY_STRICT})
	b := browser.New(t, f.Host(1))
	b.Open("")
	b.See(".needs > .info:only-child", "pay/0 would refuse publishes")
	b.SeeExactly("h1", "The only queue works, and deliveries continue if any one host stops.")
	b.See("h2", "Nothing urgent")

	mail := backstage{t, c, "mail"}.create(1, nil)
	mail.publish(client.Message{})
	mail.reject(mail.take(1, "worker")[0], "no")
	small := backstage{t, c, "small"}.create(1, &tierqv1.QueueOptions{MaxMessages: 2})
	small.publish(client.Message{}, client.Message{})
	small.reject(small.take(1, "worker")[0], "no")
	const titles, full, dead = ".needs > li > h3", "Queue small is full or nearly full", "mail: 1 dead letter"
	b.SeeExactly(titles, full, dead, "Partition pay/0 would refuse publishes if a full host stopped")
	b.See(".needs > .bad", full, "tierq queue configure small --max-messages 4", "small: 1 dead letter")

	f.Host(2).Pause()
	b.SeeExactly(titles, "Host 2 is silent", full, dead)
	b.See(".needs > .bad [data-effect=quorum]", "pay/0 refuses publishes")
	b.Click("[data-check=hosts]", "Partition pay/0 refuses publishes")
	b.See("[data-effect=quorum] a[href='runbook.html#rb-1']")
	b.SeeExactly("[data-check=hosts] > p a", "RB-3 of the runbook", "RB-6", "RB-9")
	b.See(".events li", "quorum")
	b.Visit("queues/small")
	b.Click("main", "Needs attention")
	b.SeeExactly(titles, full, "Host 2 is silent")

	b.Click(".needs", "RB-15 of the runbook")
	b.See("p:has(> :target) + h2", "RB-15 Refusals")
	b.Until("the entry is in sight", `() => {
		const {top} = document.querySelector('p:has(> :target) + h2').getBoundingClientRect();
		return top > 40 && top < 200 ? '' : 'the heading is at ' + top;
	}`)
	inspect(b, "the runbook", loadAxe(b))
	b.Click("header", "Overview")
	b.See("h1", "Host 2 is silent")
}
