//go:build sim && linux && amd64

package main

import (
	"context"
	"sync"
	"time"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/test/sim/internal/disk"
)

// revocationStories race a change of the catalog with its revocation.
var revocationStories = map[string]func(*run){
	// A host with a hung disk creates a token through another host. Its own proposal leaves only after the token has
	// been revoked.
	"late-token-creation": func(r *run) {
		u, _ := withMessages(r, plainSettings("FFF", disk.Ordered))
		for _, h := range u.hosts {
			stalled, other := u.clientOf(h), u.clientOf(u.others(h)[0])
			h.Drive.Hung = true
			u.revokeToken(other, u.createToken(other)) // The host's engine now waits for its disk.
			u.revokeToken(other, u.createToken(stalled))
			u.mendDisk(h)
			time.Sleep(3 * sec)
			u.expectNoTokens()
		}
		u.verify()
	},

	// The same for a drain, which is cancelled before the stalled host's own proposal leaves.
	"late-drain": func(r *run) {
		u, _ := withMessages(r, plainSettings("FFFF", disk.Ordered))
		stalled, drained := u.hosts[0], u.hosts[3]
		other := u.clientOf(u.hosts[1])
		drain := func(c *client.Client, cancel bool) {
			u.must(attempt(recoveryTime, func(ctx context.Context) error {
				return c.DrainHost(ctx, drained.id, cancel)
			}), "drain")
			drained.draining.Confirmed(!cancel)
		}
		stalled.Drive.Hung = true
		u.revokeToken(other, u.createToken(other)) // The host's engine now waits for its disk.
		drain(u.clientOf(stalled), false)
		drain(other, true)
		u.mendDisk(stalled)
		time.Sleep(3 * sec)
		u.verify()
	},

	// Each revocation fences the creations that are under way at the other hosts. No caller may notice that.
	"tokens-at-every-host": func(r *run) {
		u, _ := withMessages(r, plainSettings("FFF", disk.Ordered))
		var callers sync.WaitGroup
		for _, h := range u.hosts {
			c := u.clientOf(h)
			callers.Go(func() {
				for range 20 {
					u.revokeToken(c, u.createToken(c))
				}
			})
		}
		callers.Wait()
		u.expectNoTokens()
		u.verify()
	},
}

func (f *fleet) createToken(c *client.Client) (id uint64) {
	f.must(attempt(recoveryTime, func(ctx context.Context) error {
		r, err := c.CreateToken(ctx, &tierqv1.Token{Tenant: "default", Roles: []string{"produce"}})
		id = r.GetId()
		return err
	}), "create a token")
	return id
}

func (f *fleet) revokeToken(c *client.Client, id uint64) {
	f.must(attempt(recoveryTime, func(ctx context.Context) error { return c.RevokeToken(ctx, id) }), "revoke a token")
}

func (u *users) expectNoTokens() {
	u.must(attempt(recoveryTime, func(ctx context.Context) error {
		tokens, err := u.client.ListTokens(ctx)
		if len(tokens) > 0 {
			u.fail("catalog: a revoked token is back: %v", tokens)
		}
		return err
	}), "list the tokens")
}
