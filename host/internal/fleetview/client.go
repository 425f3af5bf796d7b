package fleetview

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"connectrpc.com/connect"
	"go.uber.org/zap"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/host/internal/task"
	"github.com/tierq/tierq/host/peer"
	"github.com/tierq/tierq/host/peer/peerv1"
	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
)

const (
	// HelloTimeout bounds a call that another host answers from its memory.
	HelloTimeout = time.Second
	// RetryPause is the time between two attempts to reach the fleet.
	RetryPause = 100 * time.Millisecond
	// attemptTimeout bounds one attempt to propose a command.
	attemptTimeout = 2 * time.Second
	// registrationWait is how long a call waits for the listed hosts that are not in the catalog yet.
	registrationWait = 5 * time.Second
)

// Replica is this host's replica of the catalog, if there is one.
type Replica interface {
	// FullID returns the replica's id, while the replica runs and is no witness.
	FullID() (queue.ReplicaID, bool)
	// View returns what the replica has applied.
	View() *catalog.View
	// Propose returns a command's encoded result. Its errors are *code.Error.
	Propose(ctx context.Context, command []byte) ([]byte, error)
	// ReadIndex waits until the replica has applied all that was committed before the call.
	ReadIndex(ctx context.Context) error
}

// ClientOptions are what a Client uses beside its Roster.
type ClientOptions struct {
	Peers   *peer.Peers
	Replica Replica
	// Standings may be nil if no replica is ever withheld.
	Standings Standings
	// Applied rings when Replica has started or changed.
	Applied task.Signal
	// Listed are the hosts of this host's configuration.
	Listed []catalog.Host
	// Timeout is the deadline of a call whose context has none.
	Timeout        time.Duration
	ReportInterval time.Duration
}

// Client reads and changes the catalog, at this host's replica or at another host. Safe for concurrent use.
type Client struct {
	o      ClientOptions
	roster *Roster
	log    *zap.Logger
	status *Status
	turn   atomic.Uint64 // picks the holder of the catalog that is asked next
	// misled is the version of a view that some commands did not fit. The next fetch takes a whole view.
	misled atomic.Uint64
	// verified is the doubt for which the cache was last corrected.
	verified atomic.Pointer[string]
}

// NewClient returns a client that keeps the roster's cache fresh.
func NewClient(r *Roster, o ClientOptions) *Client {
	c := &Client{o: o, roster: r, log: r.Cache.o.Log, status: r.Cache.o.Status}
	c.verified.Store(new(""))
	return c
}

// Holds says whether a full replica of the catalog runs here that votes, is not withheld, and that Raft links with
// its leader.
func (c *Client) Holds() bool {
	id, ok := c.o.Replica.FullID()
	if !ok || c.withheld(c.roster.Self()) || !c.roster.Follows(c.roster.Self(), catalog.ShardID) {
		return false
	}
	p, known := c.roster.Catalog().Placement(catalog.ShardID)
	r, _ := p.Replica(id)
	return !known || r.Votes()
}

// nextHolder returns the other hosts with a full voter of the catalog by turns. It prefers the hosts that answer.
func (c *Client) nextHolder() (uint64, error) {
	p, ok := c.roster.Placement(catalog.ShardID)
	if !ok {
		return 0, code.New(code.Unavailable, "this host does not know where the catalog is")
	}
	if err := c.refuseHalted(); err != nil {
		return 0, err
	}
	var alive, silent []uint64
	for _, r := range p.Replicas {
		if r.HostID == c.roster.Self() || r.Birth == catalog.BirthWitness || !r.Votes() || c.withheld(r.HostID) {
			continue
		}
		if c.o.Peers.Answers(r.HostID) && c.roster.Follows(r.HostID, catalog.ShardID) {
			alive = append(alive, r.HostID)
		} else {
			silent = append(silent, r.HostID)
		}
	}
	from := alive
	if len(from) == 0 {
		from = silent
	}
	if len(from) == 0 {
		return 0, code.New(code.Unavailable, "no other host holds the catalog")
	}
	return from[c.turn.Add(1)%uint64(len(from))], nil
}

// Change is Propose, but returns a refusal as the error too.
func (c *Client) Change(ctx context.Context, command catalog.Command) (catalog.Result, error) {
	r, err := c.Propose(ctx, command)
	if err == nil {
		err = r.Err()
	}
	return r, err
}

// Propose repeats a command until it is answered or ctx ends. The result may be a refusal. The cache has the change
// when Propose returns, unless ctx ends first.
func (c *Client) Propose(ctx context.Context, command catalog.Command) (catalog.Result, error) {
	ctx, cancel := task.WithDefaultTimeout(ctx, c.o.Timeout)
	defer cancel()
	if err := c.status.tasks.Await(ctx, c.status.formed); err != nil {
		return catalog.Result{}, err
	}
	if err := c.raiseFor(ctx, command); err != nil {
		return catalog.Result{}, err
	}
	switch command.(type) {
	case *catalog.CreateQueue, *catalog.GrowQueue:
		return c.proposePlacing(ctx, command)
	}
	if catalog.Fenceable(command) && c.roster.Catalog().Reached(catalog.LevelMessageMoves) {
		return c.proposeFenced(ctx, command)
	}
	return c.proposeUntilAnswered(ctx, command)
}

// proposeFenced proposes a command so that no late copy of it can undo a later revocation.
func (c *Client) proposeFenced(ctx context.Context, command catalog.Command) (catalog.Result, error) {
	for {
		seen := c.roster.Catalog().Revocations()
		r, err := c.proposeUntilAnswered(ctx, &catalog.UnlessRevoked{Seen: seen, Command: command})
		if err != nil || r.Code != code.MutationFenced || c.roster.Catalog().Revocations() == seen {
			return r, err
		}
	}
}

// proposePlacing proposes a command that places new shards, and keeps them from the hosts that are down or short of
// space. A refusal for the hosts that are down stands only if they are still down a moment later: all hosts seem silent
// to a host that has stalled.
func (c *Client) proposePlacing(ctx context.Context, command catalog.Command) (catalog.Result, error) {
	for {
		v, down := c.roster.Catalog(), c.roster.DownHosts()
		low, filling := c.roster.ShortHosts()
		var avoiding catalog.Command
		switch {
		case len(low)+len(filling) > 0 && v.Reached(catalog.LevelMessageMoves):
			avoiding = &catalog.AvoidingDisks{
				Full: low, Filling: filling, Avoiding: catalog.Avoiding{Hosts: down, Command: command},
			}
		case len(down) > 0 && v.Reached(catalog.LevelForget):
			avoiding = &catalog.Avoiding{Hosts: down, Command: command}
		default:
			return c.proposeUntilAnswered(ctx, command)
		}
		r, err := c.proposeUntilAnswered(ctx, avoiding)
		if err != nil || r.Code != code.Unavailable {
			return r, err
		}
		if task.Pause(ctx, c.o.ReportInterval); ctx.Err() != nil || slices.Equal(down, c.roster.DownHosts()) {
			return r, nil
		}
	}
}

// proposeUntilAnswered asks this host's replica and the other holders in turn. A holder whose address has changed hears
// from nobody, so only another holder can register it.
func (c *Client) proposeUntilAnswered(ctx context.Context, command catalog.Command) (catalog.Result, error) {
	b := catalog.Encode(command)
	effect := code.EffectNone
	for here := c.Holds(); ; here = !here && c.Holds() {
		r, err := c.proposeOnce(ctx, b, here)
		if err == nil {
			_ = c.roster.Await(ctx, r.Version) // the answer counts even if the cache is late
			return r, nil
		}
		e := code.Of(err)
		if e == nil {
			e = &code.Error{Code: code.Internal, Effect: code.EffectMaybe, Cause: err}
		}
		effect = max(effect, e.Effect)
		if ctx.Err() == nil && !c.status.tasks.Stopped() && (WorthRepeating(e) || c.asksAnother(e)) {
			task.Pause(ctx, 20*time.Millisecond)
			continue
		}
		e.Effect = effect
		return catalog.Result{}, c.explainDeadline(e)
	}
}

// explainDeadline names the missing leader of the catalog in place of a deadline that has passed. A caller repeats
// until its time is up, so it sees only the refusal of its last and shortest attempt.
func (c *Client) explainDeadline(err error) error {
	e := code.Of(err)
	if e == nil || e.Code != code.DeadlineExceeded || e.Effect != code.EffectNone {
		return err
	}
	if _, leader, _, ok := c.roster.Leader(catalog.ShardID); ok && c.roster.Up(leader) {
		return err
	}
	return code.New(code.NoLeader, "the catalog has no leader: repeat, and bring back its hosts if this lasts")
}

// WorthRepeating says whether another attempt at a proposal may succeed. A host that starts answers NOT_REPLICA.
func WorthRepeating(e *code.Error) bool {
	return e.Effect == code.EffectMaybe || e.Code == code.NotReplica || e.Code.Info().Class == code.ClassTransient
}

func (c *Client) proposeOnce(ctx context.Context, command []byte, here bool) (catalog.Result, error) {
	ctx, cancel := context.WithTimeout(ctx, attemptTimeout)
	defer cancel()
	if here {
		return c.ProposeHere(ctx, command)
	}
	hostID, err := c.nextHolder()
	if err != nil {
		return catalog.Result{}, err
	}
	return c.ProposeAt(ctx, hostID, command)
}

// ProposeAt proposes once, at another host's replica.
func (c *Client) ProposeAt(ctx context.Context, hostID uint64, command []byte) (catalog.Result, error) {
	ctx, cancel := context.WithTimeout(ctx, attemptTimeout)
	defer cancel()
	request := connect.NewRequest(&peerv1.ProposeCatalogRequest{Command: command})
	resp, err := c.o.Peers.Service(hostID).ProposeCatalog(ctx, request)
	if err != nil {
		return catalog.Result{}, peer.FromConnect(err)
	}
	return decodeResult(resp.Msg.Result)
}

// ProposeHere proposes once, at this host's replica.
func (c *Client) ProposeHere(ctx context.Context, command []byte) (catalog.Result, error) {
	if err := c.RefuseWithheld(); err != nil {
		return catalog.Result{}, err
	}
	result, err := c.o.Replica.Propose(ctx, command)
	if err != nil {
		return catalog.Result{}, err
	}
	if err := c.RefuseWithheld(); err != nil {
		return catalog.Result{}, code.Maybe(code.MetadataQuarantined, err, "the result may be wrong: repeat the call")
	}
	return decodeResult(result)
}

func decodeResult(b []byte) (catalog.Result, error) {
	r, err := catalog.DecodeResult(b)
	if err != nil {
		return r, code.Maybe(code.Internal, err, "the result cannot be decoded")
	}
	return r, nil
}

// Read returns a view with every change that was acknowledged before the call.
func (c *Client) Read(ctx context.Context) (*catalog.View, error) {
	ctx, cancel := task.WithDefaultTimeout(ctx, c.o.Timeout)
	defer cancel()
	for {
		v, err := c.readOnce(ctx)
		if !c.asksAnother(err) || ctx.Err() != nil {
			return v, err
		}
		task.Pause(ctx, 20*time.Millisecond)
	}
}

func (c *Client) readOnce(ctx context.Context) (*catalog.View, error) {
	corrections := c.roster.corrections.Load()
	if c.Holds() {
		if err := c.o.Replica.ReadIndex(ctx); err != nil {
			return nil, c.explainDeadline(err)
		}
		if err := c.RefuseWithheld(); err != nil {
			return nil, err
		}
		v := c.o.Replica.View()
		c.keep(corrections, v)
		return v, nil
	}
	hostID, err := c.nextHolder()
	if err != nil {
		return nil, err
	}
	known := c.roster.Catalog()
	if c.Unverified() {
		known = catalog.NewState().Seal()
	}
	request := &peerv1.ReadCatalogRequest{KnownVersion: known.Version(), TakesCommands: c.takesCommands(known)}
	resp, err := c.o.Peers.Service(hostID).ReadCatalog(ctx, connect.NewRequest(request))
	if err != nil {
		return nil, peer.FromConnect(err)
	}
	v, err := c.take(corrections, known, resp.Msg)
	if err != nil {
		return nil, &code.Error{Code: code.Internal, Effect: code.EffectNone, Cause: err}
	}
	return v, nil
}

// CreateQueue fills in the defaults of the options, and creates the queue. If the registered hosts cannot take the
// layout, it waits a few seconds for the other listed hosts, and then names them in its refusal.
func (c *Client) CreateQueue(ctx context.Context, create catalog.CreateQueue) (catalog.Queue, error) {
	create.Options.EnsureDefaults()
	if err := create.Options.Validate(); err != nil {
		return catalog.Queue{}, code.New(code.InvalidArgument, "%v", err)
	}
	wait := registrationWait
	if deadline, ok := ctx.Deadline(); ok {
		wait = min(wait, time.Until(deadline)*4/5) // The refusal must still reach the caller.
	}
	for begin := time.Now(); ; {
		changed := c.roster.Changed()
		mayWait := c.lacksListed() && time.Since(begin) < wait
		r, err := c.Change(ctx, &create)
		if r.Code != code.NoPlacement {
			return r.Queue, err
		}
		if !mayWait || !c.closedWithin(ctx, changed, wait-time.Since(begin)) {
			return r.Queue, c.namingUnregistered(err)
		}
	}
}

// namingUnregistered adds the first listed host that has not registered to a refusal.
func (c *Client) namingUnregistered(refusal error) error {
	h, lacks := c.unregistered()
	e := code.Of(refusal)
	if !lacks || e == nil {
		return refusal
	}
	return code.New(e.Code, "%s host %d has not joined the fleet yet: start it, or see its log; %s",
		h.Role, h.ID, e.Text)
}

// AwaitListed waits a few seconds for the listed hosts that have not registered yet.
func (c *Client) AwaitListed(ctx context.Context) {
	for begin := time.Now(); ; {
		changed := c.roster.Changed()
		if !c.lacksListed() || !c.closedWithin(ctx, changed, registrationWait-time.Since(begin)) {
			return
		}
	}
}

func (c *Client) closedWithin(ctx context.Context, signal <-chan struct{}, d time.Duration) bool {
	ctx, cancel := context.WithTimeout(ctx, d)
	defer cancel()
	return c.status.tasks.Await(ctx, signal) == nil
}

// lacksListed says whether a listed host is neither in the catalog nor removed.
func (c *Client) lacksListed() bool {
	_, lacks := c.unregistered()
	return lacks
}

// unregistered returns the first such host.
func (c *Client) unregistered() (catalog.Host, bool) {
	v := c.roster.Catalog()
	for _, h := range c.o.Listed {
		if _, ok := v.Host(h.ID); !ok && !v.RemovedHost(h.ID) {
			return h, true
		}
	}
	return catalog.Host{}, false
}
