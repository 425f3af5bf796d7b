package login

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"github.com/tierq/tierq/host/event"
)

const (
	// fetchPause lies between two fetches that tokens ask for, and after a failed fetch.
	fetchPause = 10 * time.Second
	// fetchTimeout bounds a fetch, and callerPatience a call's wait for the fetch.
	fetchTimeout   = 10 * time.Second
	callerPatience = 2 * time.Second
)

// keyRing holds the last good keys of an issuer. Only follow fetches.
type keyRing struct {
	source func(context.Context) (string, error)
	every  time.Duration
	log    *zap.Logger
	wanted chan struct{}
	// store keeps the keys under storedAs. It is nil for a jwks_file, and is set before follow.
	store    *keyStore
	storedAs string

	// keys stays the same pointer while the keys stay the same.
	keys    atomic.Pointer[keySet]
	fetches atomic.Uint64

	mu      sync.Mutex
	pending chan struct{} // closed at the end of the fetch that is asked for or under way; nil without a fetch
	asked   time.Time     // when a token last caused a fetch
	read    time.Time     // when the last good fetch began
	failure error         // of the last fetch
}

func newKeyRing(source func(context.Context) (string, error), every time.Duration, log *zap.Logger) *keyRing {
	return &keyRing{
		source: source, every: every, log: log, wanted: make(chan struct{}, 1), pending: make(chan struct{}),
	}
}

// refresh asks for a fetch unless that is too soon, and waits a little. It returns when the keys were last read.
// No call waits for an issuer that is known to be down.
func (r *keyRing) refresh(ctx context.Context) time.Time {
	r.mu.Lock()
	if r.pending == nil && r.failure == nil && time.Since(r.asked) >= fetchPause {
		r.pending, r.asked = make(chan struct{}), time.Now()
		r.wanted <- struct{}{}
	}
	pending, failing := r.pending, r.failure != nil
	r.mu.Unlock()
	if pending != nil && !failing {
		select {
		case <-pending:
		case <-time.After(callerPatience):
		case <-ctx.Done():
		}
	}
	read, _ := r.state()
	return read
}

func (r *keyRing) state() (read time.Time, failure error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.read, r.failure
}

// current returns the keys in force, or nil.
func (r *keyRing) current() *keySet {
	keys := r.keys.Load()
	if keys != nil && !keys.expires.IsZero() && !time.Now().Before(keys.expires) {
		return nil
	}
	return keys
}

func (r *keyRing) follow(ctx context.Context) {
	for ctx.Err() == nil {
		r.beginFetch()
		began, pause := time.Now(), r.every
		err := r.fetch(ctx)
		if err != nil {
			pause = fetchPause
		}
		// Stored keys are used only once a fetch has failed, because the issuer may have withdrawn them.
		if err != nil && r.store != nil && r.keys.Load() == nil {
			r.keys.Store(r.store.load(r.storedAs))
		}
		if ctx.Err() == nil {
			r.endFetch(began, err)
		}
		if err == nil && r.store != nil {
			r.store.save(r.storedAs, r.keys.Load(), began)
		}
		select {
		case <-time.After(pause):
		case <-r.wanted:
		case <-ctx.Done():
		}
	}
}

// beginFetch leaves wanted empty, so that refresh never blocks on it.
func (r *keyRing) beginFetch() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.pending == nil {
		r.pending = make(chan struct{})
	}
	select {
	case <-r.wanted:
	default:
	}
}

func (r *keyRing) fetch(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, fetchTimeout)
	defer cancel()
	text, err := r.source(ctx)
	old := r.keys.Load()
	if err != nil || old != nil && old.expires.IsZero() && old.text == text {
		return err
	}
	keys, err := parseKeys(text)
	if err != nil {
		return err
	}
	if old != nil {
		keys.former = old.keys
	}
	r.keys.Store(keys)
	r.logChange(old, keys)
	return nil
}

// logChange logs what is wrong with a set, unless the old set had the same fault. old may be nil.
func (r *keyRing) logChange(old, keys *keySet) {
	for _, k := range keys.skipped {
		if old == nil || !slices.Contains(old.skipped, k) {
			r.log.Info("a key of an issuer is skipped", event.Is("issuer-key-skipped"),
				zap.String("kid", fmt.Sprintf("%.100s", k.id)), zap.String("reason", k.reason))
		}
	}
	if err := keys.unusable(); err != nil && (old == nil || old.unusable() == nil) {
		r.log.Warn("an issuer lists no usable key: all its JWTs are refused", event.Is("issuer-no-keys"),
			zap.Error(err))
	}
}

func (r *keyRing) endFetch(began time.Time, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	switch {
	case err != nil && r.failure == nil:
		r.log.Warn("an issuer's keys cannot be read: the last keys stay in force", event.Is("issuer-down"),
			zap.Bool("has_keys", r.current() != nil), zap.Error(err))
	case err == nil && r.failure != nil:
		r.log.Info("an issuer's keys were read again", event.Is("issuer-up"))
	}
	r.fetches.Add(1)
	if r.failure = err; err == nil {
		r.read = began
	}
	close(r.pending)
	r.pending = nil
}
