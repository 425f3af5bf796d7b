package partition

import (
	"context"
	"fmt"
	"hash/fnv"

	"github.com/tierq/tierq/queue"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/home"
)

// chooseOrder keeps a removal or burial from releasing the messages that its later pages are to take. Old messages hold
// newer ones back, by their key or by the leases that they use up. So the act goes from the newest to the oldest, which
// is safe wherever it stops. Letters for a dead-letter queue must die in order, and a caller chooses the order of its
// addresses: those acts go forward, and the home closes their keys meanwhile.
func (t *actTask) chooseOrder() {
	r, s := &t.r, &t.r.Search
	keyed := t.p.reader.Meta().Options.Ordering == queue.OrderKey
	forward := len(r.Addresses) > 0 || r.Act == tierqv1.Act_ACT_BURY && t.info.Config.DeadLetterQueue != ""
	switch {
	case r.DryRun || r.Act == tierqv1.Act_ACT_RETRY:
	case !forward && (keyed || r.TakeHeld):
		t.window = home.MaxSettle
	case keyed:
		h := fnv.New64a() // All calls of one act agree in these.
		fmt.Fprint(h, r.Act, s.To, s.Filter, s.Terms, s.Text, s.Since, s.Until, s.In.States, s.In.ReasonPrefix)
		t.series = h.Sum64() | 1
	}
}

// lastPage finds the newest messages that are left. Its Next is the greatest address that is left then, or 0. A search
// only reads forward, so the window of addresses shrinks until one read covers it, and grows while it holds little.
func (t *actTask) lastPage(ctx context.Context) (queue.Found, error) {
	for s := t.r.Search; ; t.window = max(t.window/2, 1) {
		s.From = max(t.r.Search.From, s.To-min(t.window, s.To)+1)
		page, err := t.p.searchOnce(ctx, t.turns, s)
		if err != nil {
			return page, err
		}
		if page.Next != 0 {
			continue
		}
		if s.From > max(t.r.Search.From, page.Span.First) {
			page.Next = min(s.From-1, page.Span.Last)
		}
		if page.Seen <= home.MaxSettle/2 && page.Passed <= lightPageBytes {
			t.window = min(2*t.window, s.To)
		}
		return page, nil
	}
}

// lightPageBytes is a quarter of what one read of a search passes.
const lightPageBytes = 256 << 10
