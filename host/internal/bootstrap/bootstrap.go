// Package bootstrap brings a starting host into its fleet. A [Joiner] finds the fleet or forms a new one, and registers
// the host in the catalog. It refuses a host that starts from the wrong data directory.
//
// The package does not use the Raft engine. DESIGN.md has the rules.
package bootstrap

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"go.uber.org/zap"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/host/event"
	"github.com/tierq/tierq/host/internal/datadir"
	"github.com/tierq/tierq/host/internal/fleetview"
	"github.com/tierq/tierq/host/internal/task"
	"github.com/tierq/tierq/host/peer/peerv1"
	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
)

// reminderInterval is how often a host that waits for other hosts says so.
const reminderInterval = 10 * time.Second

// Peers asks the host at an address who it is, and sends this host's reports.
type Peers interface {
	HelloAt(ctx context.Context, hostID uint64, address string) (*peerv1.HelloResponse, error)
	FailedHandshake(hostID uint64) string
	ReportSoon()
}

// Joiner is one host's way into its fleet. Its fields are set once. Safe for concurrent use.
type Joiner struct {
	// Listed are the hosts of the configuration, with this host.
	Listed []catalog.Host
	// FirstMembers are the catalog's members in a fleet that is formed from Listed.
	FirstMembers []catalog.Replica
	DataDir      string
	// Tick is the Raft engine's tick, and ProposeTimeout bounds one proposal.
	Tick, ProposeTimeout time.Duration

	Log      *zap.Logger
	Identity *datadir.Identity
	Status   *fleetview.Status
	Roster   *fleetview.Roster
	Catalog  *fleetview.Client
	Peers    Peers
	// Wall returns the accepted wall time.
	Wall func() (queue.Stamp, error)
	// Reconcile wakes the loop that starts this host's replica of the catalog.
	Reconcile task.Signal
}

func (j *Joiner) listed(hostID uint64) (catalog.Host, bool) {
	i := slices.IndexFunc(j.Listed, func(h catalog.Host) bool { return h.ID == hostID })
	if i < 0 {
		return catalog.Host{}, false
	}
	return j.Listed[i], true
}

// Run finds or forms the fleet, and registers this host. It returns when the host is ready or refused, or ctx ends.
//
// The first full hosts form a fleet only when each has said that it knows of none. At least one of them knows a fleet
// that exists, so a member that has lost its data learns of the fleet, and does not vote again.
func (j *Joiner) Run(ctx context.Context) {
	if j.Identity.Fleet() == "" && len(j.Identity.Members()) == 0 && !j.findFleet(ctx) {
		return
	}
	j.Reconcile.Notify()
	if j.Identity.Fleet() == "" && !j.initFleet(ctx) {
		return
	}
	j.Status.SetFormed()
	// A new fleet refuses the newer admin calls until it knows each host's version. A host that fails before its first
	// report would keep them refused, so that report does not wait for the interval.
	j.Peers.ReportSoon()
	j.Reconcile.Notify()
	if j.raiseSingle(ctx) && j.register(ctx) {
		j.Status.SetReady()
	}
}

// findFleet repeats askFleet until it succeeds, and records the answer. It returns false when ctx ends.
func (j *Joiner) findFleet(ctx context.Context) bool {
	said, reminded := "", time.Time{}
	for ctx.Err() == nil {
		fleet, members, err := j.askFleet(ctx, j.FirstMembers)
		if err == nil {
			if err = j.Identity.SetFleet(fleet, members); err == nil {
				return true
			}
		}
		if text := err.Error(); ctx.Err() == nil && (text != said || time.Since(reminded) > reminderInterval) {
			said, reminded = text, time.Now()
			j.Log.Info("waiting to join a fleet", zap.String("because", text))
		}
		task.Pause(ctx, fleetview.RetryPause)
	}
	return false
}

// askFleet asks all listed hosts once, and returns the fleet that they know with its catalog's first members. The fleet
// is "" if this host may form a new fleet with the members first.
func (j *Joiner) askFleet(
	ctx context.Context, first []catalog.Replica,
) (fleet string, members []catalog.Replica, err error) {
	answers := j.helloAll(ctx)
	var known *peerv1.HelloResponse
	for _, a := range answers {
		if a.FleetId == "" {
			continue
		}
		if known != nil && known.FleetId != a.FleetId {
			return "", nil, fmt.Errorf("host %d belongs to fleet %s and host %d to fleet %s: check the list of hosts",
				known.HostId, known.FleetId, a.HostId, a.FleetId)
		}
		known = a
	}
	if known != nil {
		return known.FleetId, membersOf(known), nil
	}
	return "", first, j.mayForm(first, answers)
}

// mayForm returns nil if this host is an initial member, and all other initial members have named the same members.
func (j *Joiner) mayForm(members []catalog.Replica, answers map[uint64]*peerv1.HelloResponse) error {
	self := j.Roster.Self()
	ownInitial := func(r catalog.Replica) bool { return r.HostID == self && r.Birth == catalog.BirthInitial }
	if !slices.ContainsFunc(members, ownInitial) {
		text := "no host that was reached knows a fleet"
		for _, h := range j.Listed {
			text += j.handshake(h.ID)
		}
		return errors.New(text)
	}
	var missing []string
	for _, r := range members {
		if r.HostID == self || r.Birth != catalog.BirthInitial {
			continue
		}
		if a, ok := answers[r.HostID]; !ok {
			h, _ := j.listed(r.HostID)
			missing = append(missing, fmt.Sprintf("host %d at %s", r.HostID, h.PeerAddr)+j.handshake(r.HostID))
		} else if !slices.Equal(membersOf(a), members) {
			return fmt.Errorf("host %d has another list of hosts, from which other members of the catalog follow: "+
				"make the lists equal", r.HostID)
		}
	}
	if len(missing) > 0 {
		return fmt.Errorf("a new fleet is formed when its first full hosts have reached one another, and there is "+
			"no answer from %s", strings.Join(missing, ", "))
	}
	return nil
}

// handshake returns "", or in parentheses why TLS with a host fails.
func (j *Joiner) handshake(hostID uint64) string {
	if why := j.Peers.FailedHandshake(hostID); why != "" {
		return " (" + why + ")"
	}
	return ""
}

// helloAll asks every other listed host who it is, at its listed address. A silent host has no entry.
func (j *Joiner) helloAll(ctx context.Context) map[uint64]*peerv1.HelloResponse {
	ctx, cancel := context.WithTimeout(ctx, fleetview.HelloTimeout)
	defer cancel()
	var mu sync.Mutex
	var asked sync.WaitGroup
	answers := make(map[uint64]*peerv1.HelloResponse)
	for _, h := range j.Listed {
		if h.ID == j.Roster.Self() {
			continue
		}
		asked.Go(func() {
			resp, err := j.Peers.HelloAt(ctx, h.ID, h.PeerAddr)
			if err != nil {
				j.Log.Debug("no answer", zap.Uint64("peer", h.ID), zap.Error(err))
				return
			}
			mu.Lock()
			defer mu.Unlock()
			answers[h.ID] = resp
		})
	}
	asked.Wait()
	return answers
}

func membersOf(a *peerv1.HelloResponse) (members []catalog.Replica) {
	for _, m := range a.Members {
		members = append(members,
			catalog.Replica{ID: queue.ReplicaID(m.ReplicaId), HostID: m.HostId, Birth: catalog.Birth(m.Birth)})
	}
	return members
}

// initFleet gives the fleet its id, at this host's replica of the catalog. Every initial member proposes an id, and the
// first id wins. It returns false when ctx ends.
func (j *Joiner) initFleet(ctx context.Context) bool {
	c := &catalog.InitFleet{Members: j.Identity.Members()}
	_, _ = rand.Read(c.FleetID[:]) // Read never fails.
	_, _ = rand.Read(c.MACKey[:])
	for ctx.Err() == nil {
		attempt, cancel := context.WithTimeout(ctx, j.ProposeTimeout)
		r, err := j.Catalog.ProposeHere(attempt, catalog.Encode(c))
		cancel()
		if err == nil {
			err = r.Err()
		}
		if err == nil {
			if err = j.Identity.SetFleet(r.Fleet.String(), c.Members); err == nil {
				j.Log.Info("the fleet is formed", event.Is("fleet-formed"), zap.Stringer("fleet", r.Fleet))
				return true
			}
		}
		j.Log.Debug("the fleet has no id yet", zap.Error(err))
		task.Pause(ctx, min(fleetview.RetryPause, j.Tick))
	}
	return false
}

// raiseSingle raises the catalog to catalog.LevelSingle if this host has formed the fleet alone. It returns false when
// ctx ends.
func (j *Joiner) raiseSingle(ctx context.Context) bool {
	members := j.Identity.Members()
	if len(members) != 1 || members[0].HostID != j.Roster.Self() {
		return true
	}
	for !j.Roster.Catalog().Reached(catalog.LevelSingle) && ctx.Err() == nil {
		if _, err := j.Catalog.Change(ctx, &catalog.RaiseLevel{Level: catalog.LevelSingle}); err != nil {
			j.Log.Debug("the catalog's level is not raised yet", zap.Error(err))
			task.Pause(ctx, fleetview.RetryPause)
		}
	}
	return ctx.Err() == nil
}

// register gives the catalog this host's addresses and domain. It returns false after a refusal, or when ctx ends.
func (j *Joiner) register(ctx context.Context) bool {
	want, _ := j.listed(j.Roster.Self())
	said := ""
	for ctx.Err() == nil {
		r, err := j.Catalog.Change(ctx, &catalog.JoinHost{Host: want, Incarnation: j.Identity.Incarnation()})
		if code.Is(err, code.HostRefused, code.AuthFailed, code.NotAuthenticated) {
			j.Status.Refuse(err)
			return false
		}
		if err == nil {
			return j.Roster.Await(ctx, r.Version) == nil
		}
		want.Version = r.Host.Version
		if text := err.Error(); text != said && ctx.Err() == nil && r.Code != code.MutationFenced {
			said = text
			j.Log.Warn("this host cannot register in the catalog yet", zap.Error(err))
		}
		task.Pause(ctx, fleetview.RetryPause)
	}
	return false
}
