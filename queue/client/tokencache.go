package client

import (
	"context"
	"errors"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"
)

// The doc of TokenSource explains these times.
const (
	sourceTimeout  = 10 * time.Second
	tokenFreshFor  = time.Minute
	leastSourceGap = 250 * time.Millisecond
	mostSourceGap  = 4 * time.Second
)

var errSourceSlow = errors.New("it has not answered in time")

// tokenNumber counts the tokens that a client has had; 0: none yet.
type tokenNumber uint64

// tokenCache holds a client's token, and asks the TokenSource for the next one. Safe for concurrent use; its lock is
// below every other lock.
//
// Invariants:
//  1. Only a different token replaces the token. A refusal does not, because the refusing host may be behind.
//  2. At most one question is open, and the next one begins at least gap after its answer.
//
// Each request remembers the number of its token, so all refusals of one token share one call to the source.
type tokenCache struct {
	c        *Client
	source   TokenSource // nil: the token is fixed
	accepted atomic.Bool // a call has succeeded
	denials  atomic.Int64
	warnings outageWarnings

	mu         sync.Mutex
	token      string
	number     tokenNumber
	failure    error         // of the last question
	asking     chan struct{} // closed at the answer; nil: no question is open
	answeredAt time.Time
	gap        time.Duration
}

func newTokenCache(c *Client) *tokenCache {
	k := &tokenCache{c: c, source: c.opts.TokenSource, token: c.opts.Token, answeredAt: c.opts.Clock.Now()}
	if k.token != "" || k.source == nil {
		k.number = 1
	}
	return k
}

// current returns the token without waiting. If the token is old, the source is asked in the background.
func (k *tokenCache) current() (string, tokenNumber) {
	if k.source == nil {
		return k.token, k.number
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.c.opts.Clock.Now().Sub(k.answeredAt) >= tokenFreshFor {
		k.askLocked()
	}
	return k.token, k.number
}

// renew reports whether the client has a later token than used. If it has none, renew asks the source as far as
// invariant 2 allows, and waits up to AttemptTimeout. The error is the source's last failure.
func (k *tokenCache) renew(ctx context.Context, used tokenNumber) (bool, error) {
	if answered := k.askAfter(used); answered != nil {
		select {
		case <-answered:
		case <-time.After(k.c.opts.AttemptTimeout):
		case <-ctx.Done():
		}
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	switch {
	case k.number > used:
		return true, nil
	case k.asking != nil && k.failure == nil:
		return false, errSourceSlow
	}
	return false, k.failure
}

// askAfter returns the open question that may bring the successor of a token, or nil.
func (k *tokenCache) askAfter(used tokenNumber) <-chan struct{} {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.number > used {
		return nil
	}
	k.askLocked()
	return k.asking
}

func (k *tokenCache) askLocked() {
	quiet := k.c.opts.Clock.Now().Sub(k.answeredAt)
	if k.source == nil || k.asking != nil || quiet < k.gap || k.c.base.Err() != nil {
		return
	}
	if quiet > 2*k.gap {
		k.gap = 0
	}
	k.gap = min(max(2*k.gap, leastSourceGap), mostSourceGap)
	k.asking = make(chan struct{})
	go k.ask() // Close ends the context but does not wait, because a source may ignore its context.
}

func (k *tokenCache) ask() {
	ctx, cancel := context.WithTimeout(k.c.base, sourceTimeout)
	defer cancel()
	err := k.take(k.source(ctx))
	if err != nil && k.c.base.Err() == nil && k.warnings.allow(k.c.opts.Clock.Now()) {
		k.c.log.Warn("the token source has failed", zap.String("error", err.Error()))
	}
}

// take ends the open question, and returns its failure.
func (k *tokenCache) take(token string, err error) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	switch token = strings.TrimSpace(token); {
	case err != nil:
		err = withoutTokens(err, k.token, token)
	case !isToken(token):
		err = errors.New("its answer is not one word of printable ASCII: return only the token")
	case token != k.token:
		k.token = token
		k.number++
	}
	close(k.asking)
	k.asking, k.failure, k.answeredAt = nil, err, k.c.opts.Clock.Now()
	return err
}

// withoutTokens keeps only an error's text, and takes the tokens out of it.
func withoutTokens(err error, tokens ...string) error {
	text := err.Error()
	for _, token := range tokens {
		if token != "" {
			text = strings.ReplaceAll(text, token, "TOKEN")
		}
	}
	return errors.New(text)
}
