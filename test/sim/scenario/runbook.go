//go:build sim && linux && amd64

package main

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/tierq/tierq/node"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/code"
)

// The commands of docs/operate/runbook.md that add and remove hosts. The operator repeats each until it succeeds.

// stepTime bounds a step of a procedure, with the faults that hold it up.
const stepTime = 4 * time.Minute

func (u *users) step(what string, call func(context.Context) error) {
	u.within(stepTime, "recovery: a step does not end: "+what, call)
	u.say("admin", "done: %s", what)
}

// joining is what the operator gives a new host.
type joining struct {
	hosts []node.HostConfig // the list in the host's own file
	token string            // empty once the host has joined
}

// addHost makes a token, and has a new host join with it and start.
func (u *users) addHost(full bool) *host {
	h, c := u.newHost(full)
	h.joining = &joining{hosts: append(slices.Clone(u.config.Hosts), c)}
	u.step("host token", func(ctx context.Context) error {
		r, err := u.client.CreateJoinToken(ctx, uint64(time.Hour.Milliseconds()))
		h.joining.token = r.GetToken()
		return err
	})
	u.hosts = append(slices.Clone(u.hosts), h)
	u.start(h)
	u.awaitHost("host join", h, func(listed *tierqv1.FleetHost) bool { return listed.GetAlive() })
	return h
}

// joined runs `tierq host join` on an added host, unless that has succeeded before. It gives c the host's own list, and
// returns false if the process is stopped first.
func (f *fleet) joined(ctx context.Context, h *host, c *node.Config) bool {
	for c.Hosts = slices.Clone(h.joining.hosts); h.joining.token != "" && ctx.Err() == nil; {
		try, cancel := context.WithTimeout(ctx, 30*sec)
		err := node.Join(try, *c, h.joining.token, f.logger())
		cancel()
		if f.say(h.Name, "joins: %v", err); err == nil {
			h.joining.token = ""
		} else {
			time.Sleep(sec)
		}
	}
	return h.joining.token == ""
}

// awaitHost waits for a state of a host's row in `tierq host list`. The row is nil if the list lacks the host.
func (u *users) awaitHost(what string, h *host, reached func(*tierqv1.FleetHost) bool) {
	u.step(fmt.Sprint(what, " ", h), func(ctx context.Context) error {
		r, err := u.client.ListHosts(ctx)
		var row *tierqv1.FleetHost
		if i := slices.IndexFunc(r.GetHosts(), func(o *tierqv1.FleetHost) bool { return o.Id == h.id }); i >= 0 {
			row = r.Hosts[i]
		}
		if err == nil && !reached(row) {
			err = fmt.Errorf("%v: moves %v", row, r.Moves)
		}
		return err
	})
}

func (u *users) beginDrain(h *host) {
	u.step("host drain --no-wait "+h.Name, func(ctx context.Context) error {
		return u.client.DrainHost(ctx, h.id, false)
	})
}

// removeDrained waits for the end of a drain, and removes the host, whose process must then end by itself.
func (u *users) removeDrained(h *host) {
	u.awaitHost("host drain", h, func(listed *tierqv1.FleetHost) bool { return listed.GetReplicas() == 0 })
	u.expectRefusal(h)
	u.removeHost(h, false)
	u.awaitRemoved(h)
	u.awaitExit(h)
}

// expectRefusal retires a host once it has exited with HOST_REFUSED.
func (f *fleet) expectRefusal(h *host) {
	h.remedy = func(err error) bool {
		f.retire(h)
		return strings.Contains(err.Error(), code.HostRefused.String())
	}
}

func (u *users) awaitExit(h *host) {
	u.step("the exit of "+h.Name, func(context.Context) error {
		if !h.retired {
			return fmt.Errorf("%v has no place in the fleet, and still runs", h)
		}
		return nil
	})
}

func (u *users) removeHost(h *host, lost bool) {
	u.step(fmt.Sprintf("host remove %v --lost=%v", h, lost), func(ctx context.Context) error {
		return errorOf(u.client.RemoveHost(ctx, h.id, lost))
	})
}

func (u *users) awaitRemoved(h *host) {
	u.awaitHost("the removal of", h, func(listed *tierqv1.FleetHost) bool { return listed == nil })
}

// replaceLost is RB-9 for a host that is retired. An operator in a hurry declares the loss first.
func (u *users) replaceLost(h *host) {
	if u.oneIn(3) {
		u.removeHost(h, true)
		u.addHost(h.full)
	} else {
		u.addHost(h.full)
		u.removeHost(h, true)
	}
	u.awaitRemoved(h)
}

// layOutAll is `tierq queue configure --all`.
func (u *users) layOutAll(to layout) {
	u.step(fmt.Sprint("queue configure --all ", to), func(ctx context.Context) error {
		r, err := u.client.ChangeFleetLayout(ctx, to.change())
		if r.GetPartitionsLeft() > 0 {
			return fmt.Errorf("%v", r)
		}
		return err
	})
	for _, q := range u.live() {
		q.layout.Confirmed(to)
		u.promiseLayout(q)
	}
}
