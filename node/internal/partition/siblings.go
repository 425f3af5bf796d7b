package partition

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/home"
)

const (
	// holdWait bounds how long a release waits for the other partitions. A failover takes less.
	holdWait = 5 * time.Second
	// rateReadWait bounds how long a count or an explanation waits for partition 0.
	rateReadWait = 500 * time.Millisecond
)

// Siblings reaches a group's homes in the other partitions of the queue
// (node/internal/fleet/DESIGN.md#rates-and-holds).
type Siblings interface {
	home.Siblings
	home.PermitAsker
	// FirstLimit is GroupLimit in partition 0. It wakes nothing.
	FirstLimit(ctx context.Context, group string) (home.GroupLimit, error)
}

// GrantTokens is home.Keeper.GrantTokens.
func (p *Partition) GrantTokens(ctx context.Context, group string, r home.TokenRequest) (home.TokenGrant, error) {
	if _, err := p.FindGroup(ctx, group); err != nil {
		return home.TokenGrant{}, err
	}
	grant, err := p.keeper.GrantTokens(ctx, group, r)
	return grant, p.withHome(group, err)
}

// GrantPermit is home.Keeper.GrantPermit.
func (p *Partition) GrantPermit(ctx context.Context, group string, r home.PermitRequest) (bool, error) {
	if _, err := p.FindGroup(ctx, group); err != nil {
		return false, err
	}
	granted, err := p.keeper.GrantPermit(ctx, group, r)
	return granted, p.withHome(group, err)
}

// CopyHold is home.Keeper.CopyHold.
func (p *Partition) CopyHold(ctx context.Context, group string, read func() (time.Duration, error)) error {
	if _, err := p.FindGroup(ctx, group); err != nil {
		return err
	}
	if err := p.raiseLevel(ctx); err != nil { // The partition may have been cold since the upgrade.
		return err
	}
	return p.withHome(group, p.keeper.CopyHold(ctx, group, read))
}

// GroupLimit describes a group's rate and hold, at its home or in a cold partition.
func (p *Partition) GroupLimit(ctx context.Context, group string) (home.GroupLimit, error) {
	g, err := p.FindGroup(ctx, group)
	if err != nil {
		return home.GroupLimit{}, err
	}
	if p.IsCold() {
		return home.StoredGroupLimit(p.reader, g, p.raft.Stamp())
	}
	limit, err := p.keeper.GroupLimit(group)
	if err == nil { // A home without a quorum grants nothing, and may have been replaced.
		err = p.fleet.Unconfirmed(p.shard)
	}
	return limit, p.withHome(group, err)
}

// awaitHold waits until a group's hold is in force everywhere, or else adds to the warning of its release.
func (p *Partition) awaitHold(ctx context.Context, group, warning string) string {
	wait := holdWait
	if end, ok := ctx.Deadline(); ok {
		wait = min(wait, time.Until(end)/2)
	}
	ctx, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	missing, err := p.keeper.AwaitHold(ctx, group)
	if err == nil {
		return warning
	}
	which := "the other partitions"
	if len(missing) > 0 {
		which = "partition " + strings.ReplaceAll(strings.Trim(fmt.Sprint(missing), "[]"), " ", ", ")
	}
	return strings.TrimPrefix(warning+"; the hold has not reached "+which+" yet, and is sent again until it does", "; ")
}

// sharedLimit returns the token bucket that a group's partitions share, with the hold of this partition. The limit is
// not Paced if there is no such bucket, or this replica is not the home.
func (p *Partition) sharedLimit(g *queue.GroupInfo) (home.GroupLimit, error) {
	if g.Config.Limits.Rate.Count == 0 || p.siblings == nil || g.Home != p.self {
		return home.GroupLimit{}, nil
	}
	meta := p.reader.Meta()
	if !home.SharesRates(&meta) {
		return home.GroupLimit{}, nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), rateReadWait)
	defer cancel()
	own, err := p.GroupLimit(ctx, g.Name)
	if err != nil || meta.Options.Partition == 0 {
		return own, err
	}
	first, err := p.siblings.FirstLimit(ctx, g.Name)
	first.HeldFor = own.HeldFor
	return first, err
}
