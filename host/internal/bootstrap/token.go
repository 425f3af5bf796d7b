package bootstrap

import (
	"context"
	"crypto/sha256"
	"time"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/host/internal/fleetview"
	"github.com/tierq/tierq/host/internal/task"
	"github.com/tierq/tierq/internal/advice"
	"github.com/tierq/tierq/queue/code"
)

// CreateToken makes a token with which one host can join the fleet within ttl.
func (j *Joiner) CreateToken(ctx context.Context, ttl time.Duration) (token string, expires time.Time, err error) {
	now, err := j.Wall()
	if err != nil {
		return "", time.Time{}, err
	}
	t, text := catalog.NewJoinToken(uint64(now) + uint64(ttl.Milliseconds()))
	if _, err := j.Catalog.Change(ctx, &catalog.CreateJoinToken{Token: t, NowMs: uint64(now)}); err != nil {
		return "", time.Time{}, err
	}
	return text, time.UnixMilli(int64(t.ExpiresMs)), nil
}

// Admit checks a command that this host is to propose for another host, and returns the bytes to propose. A host that
// the catalog does not know must be in this host's list, or bring a token. The token expires by this host's clock.
func (j *Joiner) Admit(ctx context.Context, c catalog.Command, encoded []byte) ([]byte, error) {
	var newcomer uint64
	join, isJoin := c.(*catalog.JoinHost)
	switch c := c.(type) {
	case *catalog.JoinHost:
		newcomer = c.Host.ID
	case *catalog.RegisterHost:
		newcomer = c.Host.ID
	default:
		return encoded, nil
	}
	if hasMet(j.Roster.Catalog(), newcomer) {
		return encoded, nil // the catalog answers
	}
	if isJoin && join.TokenID != 0 {
		now, err := j.Wall()
		if err != nil {
			return nil, err
		}
		join.NowMs = uint64(now)
		return catalog.Encode(join), nil
	}
	if _, listed := j.listed(newcomer); listed {
		return encoded, nil
	}
	v, err := j.Catalog.Read(ctx) // The newcomer may have joined at another host a moment ago.
	if err != nil {
		return nil, err
	}
	if hasMet(v, newcomer) {
		return encoded, nil
	}
	return nil, code.New(code.NotAuthenticated, "host %d is neither in the fleet nor in the list of the "+
		"host that was asked: let it join with a token (%s)", newcomer, advice.Join())
}

func hasMet(v *catalog.View, hostID uint64) bool {
	_, known := v.Host(hostID)
	return known || v.RemovedHost(hostID)
}

// Join takes this host, which does not run yet, into the fleet of the listed hosts. It never forms a fleet.
func (j *Joiner) Join(ctx context.Context, tokenID uint64, hash [sha256.Size]byte) (catalog.Host, error) {
	if err := j.meetFleet(ctx); err != nil {
		return catalog.Host{}, err
	}
	self, _ := j.listed(j.Roster.Self())
	c := &catalog.JoinHost{Host: self, Incarnation: j.Identity.Incarnation(), TokenID: tokenID, TokenHash: hash}
	var last error = code.New(code.Unavailable, "no host of the list was reached: check the list, and that they run")
	for ; ctx.Err() == nil; task.Pause(ctx, fleetview.RetryPause) {
		for _, hostID := range j.Roster.Others() {
			r, err := j.Catalog.ProposeAt(ctx, hostID, catalog.Encode(c))
			if err == nil {
				return r.Host, r.Err()
			}
			e := code.Of(err)
			if e == nil || !fleetview.WorthRepeating(e) {
				return catalog.Host{}, err
			}
			if e.Code != code.NotReplica { // Every host without a replica of the catalog answers so.
				last = err
			}
		}
	}
	return catalog.Host{}, last
}

// meetPatience is how long a join asks for the fleet. A busy host misses a single greeting.
const meetPatience = 5 * time.Second

// meetFleet records the fleet of the listed hosts, or checks the fleet of an earlier attempt.
func (j *Joiner) meetFleet(ctx context.Context) error {
	if j.Identity.Fleet() != "" {
		return j.CheckFleet(context.WithoutCancel(ctx))
	}
	for deadline := time.Now().Add(meetPatience); ; task.Pause(ctx, fleetview.RetryPause) {
		fleet, members, err := j.askFleet(ctx, nil)
		if err == nil {
			return j.Identity.SetFleet(fleet, members)
		}
		if ctx.Err() != nil || time.Now().After(deadline) {
			return code.New(code.Unavailable, "%v: check the list of hosts, and that they run", err)
		}
	}
}
