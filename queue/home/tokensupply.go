package home

import (
	"time"

	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
)

// In a queue of several partitions each home, also that of partition 0, asks for the tokens of the group's rate when it
// has both a ready message and a receive. Outside partition 0 the limiter's own bucket is only the last known state of
// the real one, and tells when to ask.

const (
	// tokenKeep is how long spare tokens are kept, and how long an empty bucket is taken to stay empty.
	tokenKeep = 20 * time.Millisecond
	// tokenRetry is the pause after a failed request.
	tokenRetry = 100 * time.Millisecond
	// maxTokenPause bounds the pause between two looks at an empty bucket, to which others may return tokens.
	maxTokenPause = 5 * time.Second
)

// tokenSupply is the tokens that a home has got, and the state of its one request for more.
type tokenSupply struct {
	partition uint32

	tokens int
	endAt  time.Duration // of tokens
	unused int           // to give back
	source TokenSource

	asking   bool // a request is in flight
	inLine   bool // that request waits at an empty bucket
	answered time.Duration
	empty    bool  // the last answer left no token
	failure  error // of the last request

	askAt, askShortAt time.Duration // the next request for receives with a wait, and without
	pause             time.Duration
}

func (s *tokenSupply) usable(now time.Duration) int {
	if now >= s.endAt {
		return 0
	}
	return s.tokens
}

// keep sets all tokens but n aside to be given back.
func (s *tokenSupply) keep(n int) {
	n = min(n, s.tokens)
	s.tokens, s.unused = n, s.unused+s.tokens-n
}

// answersSoon says whether a request is in flight that does not wait for the rate. s may be nil.
func (s *tokenSupply) answersSoon() bool { return s != nil && s.asking && !s.inLine }

// inHand is how many messages the group may hand out without asking for tokens.
func (t *limiter) inHand(now time.Duration) int {
	if t.supply == nil || now < t.group.heldUntil {
		return t.room(now)
	}
	return t.supply.usable(now)
}

// supplyTokens follows a round of hand-outs. It gives back the tokens that are left, asks for those that are missing,
// and returns when to look again.
func (g *group) supplyTokens() (again time.Duration) {
	if g.led == nil || g.led.limits.supply == nil {
		return never
	}
	t, s, now := &g.led.limits, g.led.limits.supply, g.k.o.Boot()
	r := TokenRequest{Partition: s.partition}
	if again = g.trimTokens(now); s.tokens == 0 && g.lacksTokens(now) {
		long := g.waiters.n > g.waiters.shorts
		switch {
		case s.asking:
		case long && now >= s.askAt, g.waiters.shorts > 0 && now >= s.askShortAt:
			var open bool
			if open, again = g.keepLease(now); !open {
				g.why = gated
				break
			}
			r.Want = g.wantedTokens()
			r.Wait = long && s.empty && t.opensAt() <= now+tokenWait/2
		case long:
			again = s.askAt
		}
	} else if g.why == unreadable && g.waiters.n > 0 {
		again = min(again, now+unreadableHold)
	}
	if !s.asking && (r.Want > 0 || s.unused > 0) {
		r.Unused, r.Source, s.unused = uint32(s.unused), s.source, 0
		l, name := g.led, g.info.Name
		s.asking, s.inLine = g.k.spawn(func() { g.askTokens(l, s, name, r) }), r.Wait
	}
	return again
}

// trimTokens keeps few tokens, and briefly: tokens that several partitions use late would add up to more than a burst.
func (g *group) trimTokens(now time.Duration) (again time.Duration) {
	s, batch := g.led.limits.supply, g.led.limits.groupPace.batch()
	switch {
	case s.usable(now) == 0:
	case batch > 1 && now < s.answered+tokenKeep:
		s.keep(batch)
		return s.answered + tokenKeep
	case g.waiters.n > 0 && (g.why == gated || g.why == reading || g.why == overQuota):
		s.keep(1)
		return s.endAt
	}
	s.keep(0)
	return never
}

// lacksTokens says whether a receive and a message wait for the rate, and notes that as the hindrance.
func (g *group) lacksTokens(now time.Duration) bool {
	l := g.led
	// Without the home lease, a hand-out finds nothing ready while the bucket is known to be empty.
	unsure := g.why == nothing && g.k.gate(&g.term, now) == GateLease
	if g.waiters.n == 0 || g.why != throttled && !unsure || now < l.limits.group.heldUntil {
		return false
	}
	switch e, err := l.peek(now, g.k.o.Stamp()); {
	case err != nil:
		g.fault(err)
		g.why = unreadable
	case e != nil:
		g.why = noToken
	case l.awaited.any():
		g.why = recording
	case l.unread:
		g.why = reading
	}
	return g.why == noToken
}

// wantedTokens estimates how many messages could go now.
func (g *group) wantedTokens() uint32 {
	l, demand := g.led, 0
	for w := g.waiters.first; w != nil && demand < 4*MaxReceive; w = w.next {
		demand += w.take.max
	}
	demand = min(max(demand, l.limits.groupPace.batch()), int(l.cfg.MaxInFlight)-l.leased)
	return uint32(max(min(demand, l.mostReady(g.k.o.Stamp())), 1))
}

// mostReady is an upper bound of the ready messages.
func (l *Ledger) mostReady(stamp queue.Stamp) (n int) {
	for _, lv := range l.levels.inOrder {
		if l.hasUnread(lv, stamp) || lv.noisy.Len() > 0 || l.backlogs.lists > 0 && l.keyed {
			return unlimited
		}
		n += lv.waiting()
	}
	if l.cfg.KeyBatches {
		n += l.blocked
	}
	return n
}

// askTokens makes one request.
func (g *group) askTokens(l *Ledger, s *tokenSupply, name string, r TokenRequest) {
	sent := g.k.o.Boot()
	grant, err := g.k.o.Siblings.TakeTokens(g.k.ctx, name, r)
	g.mu.Lock()
	g.refresh()
	current := g.led == l && l.limits.supply == s
	if now := g.k.o.Boot(); current {
		if grant.NoRate || code.Is(err, code.UnknownGroup) {
			grant, err = l.limits.equalShare(int(r.Want), g.k.o.Siblings.Count(), now), nil
		}
		l.limits.takeGrant(r, grant, err, now)
		if grant.Tokens > 0 { // Counted from the request, so that a host that was frozen uses no old grant.
			s.endAt = sent + grant.Took + g.k.o.HomeLease
		}
		g.pump()
	}
	g.mu.Unlock()
	if !current && grant.Tokens > 0 {
		// If this fails the tokens are lost, which keeps the group below its rate.
		_, _ = g.k.o.Siblings.TakeTokens(g.k.ctx, name, TokenRequest{Unused: grant.Tokens, Source: grant.Source})
	}
}

// equalShare replaces a grant if partition 0 lacks the group or its rate, as it does in the middle of a change.
func (t *limiter) equalShare(want, partitions int, now time.Duration) TokenGrant {
	partitions = max(partitions, 1)
	n := min(want, (t.group.room(t.groupPace, now)+partitions-1)/partitions)
	t.spendGroup(n*partitions, now)
	return TokenGrant{Tokens: uint32(n), FullIn: t.group.fullAt - now}
}

// takeGrant takes the outcome of a request, and decides when to ask again.
func (t *limiter) takeGrant(r TokenRequest, grant TokenGrant, err error, now time.Duration) {
	s := t.supply
	if s.asking, s.failure = false, err; err != nil {
		s.askAt, s.askShortAt, s.empty = now+tokenRetry, now+tokenRetry, false
		return
	}
	if s.partition != 0 {
		t.group.fullAt = now + grant.FullIn
	}
	if grant.Tokens > 0 {
		s.tokens, s.source, s.answered = int(grant.Tokens), grant.Source, now
	}
	if grant.Tokens > 0 || r.Wait {
		s.pause = 0
	}
	opensAt := t.group.fullAt - t.groupPace.slack
	s.empty, s.pause = grant.Tokens < r.Want || opensAt > now, min(max(2*s.pause, tokenRetry), maxTokenPause)
	// A request that is in line before the token comes gets its turn, however far away its host is.
	s.askAt, s.askShortAt = min(opensAt-tokenWait/2, now+s.pause), min(opensAt, now+tokenKeep)
	switch {
	case r.Want == 0 || grant.Tokens > 0:
	case opensAt <= now: // Partition 0 is held, or serves others first.
		s.askShortAt = now + tokenKeep
	case r.Wait: // An equal share has no line to wait in.
		s.askAt = max(s.askAt, now+tokenBatch)
	}
}

// awaitsTokens says whether receives without a wait should stay for the answer to a request.
func (g *group) awaitsTokens() bool {
	return g.why == noToken && g.led != nil && g.led.limits.supply.answersSoon()
}

// tokenFailure is what a receive is told if partition 0 has not answered; else nil.
func (g *group) tokenFailure() error {
	if g.led == nil || g.led.limits.supply == nil || g.led.limits.supply.failure == nil {
		return nil
	}
	return &code.Error{
		Code: code.Unavailable, Effect: code.EffectNone, RetryAfterMs: 200,
		Text: "partition 0 counts the rate of group " + g.info.Name + ", and does not answer: repeat after a pause",
	}
}
