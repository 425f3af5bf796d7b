package client

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/faketime"
)

// cacheOf returns the cache of a client that has the token "first", and makes no call.
func cacheOf(t *testing.T, source TokenSource) *tokenCache {
	c, err := New(Options{Addrs: []string{"127.0.0.1:1"}, RefreshEvery: -1, Token: "first", TokenSource: source})
	require.NoError(t, err)
	t.Cleanup(func() { _ = c.Close(context.Background()) })
	return c.tokens
}

func TestTokenSourceGetsNoStorm(t *testing.T) {
	for name, answer := range map[string]func(n int64) (string, error){
		"down":           func(int64) (string, error) { return "", errors.New("down") },
		"the same token": func(int64) (string, error) { return "first", nil },
		"new bad tokens": func(n int64) (string, error) { return fmt.Sprint(n), nil },
	} {
		faketime.Test(t, func(t *testing.T) {
			var asked atomic.Int64
			k := cacheOf(t, func(context.Context) (string, error) { return answer(asked.Add(1)) })
			var callers sync.WaitGroup
			for range 10 {
				callers.Go(func() {
					for end := time.Now().Add(time.Minute); time.Now().Before(end); <-time.After(time.Second / 20) {
						_, used := k.current()
						_, _ = k.renew(t.Context(), used)
					}
				})
			}
			callers.Wait()
			require.EqualValues(t, 5+14, asked.Load(), name)
		})
	}
}

func TestTokenSourceThatHangsIsAskedOnce(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		asked, late := make(chan context.Context, 10), make(chan string)
		k := cacheOf(t, func(ctx context.Context) (string, error) { asked <- ctx; return <-late, nil })
		for range 3 {
			began := time.Now()
			_, err := k.renew(t.Context(), 1)
			require.ErrorIs(t, err, errSourceSlow)
			require.Equal(t, k.c.opts.AttemptTimeout, time.Since(began))
		}
		require.Len(t, asked, 1)
		require.Error(t, (<-asked).Err())
		late <- "second"
		synctest.Wait()
		<-time.After(mostSourceGap)
		renewed, _ := k.renew(t.Context(), 1)
		require.True(t, renewed)
		require.Empty(t, asked, "the refusal of a replaced token asks for nothing")
	})
}

func TestOldTokenIsReplacedInTheBackground(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		k := cacheOf(t, func(context.Context) (string, error) { return "second\n", nil })
		for _, want := range []string{"first", "first", "first", "second"} {
			token, _ := k.current()
			require.Equal(t, want, token)
			<-time.After(tokenFreshFor / 2)
		}
	})
}
