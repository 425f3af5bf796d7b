package node

import (
	"context"
	"flag"
	"io"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/fleettest"
	"github.com/tierq/tierq/internal/issuertest"
	"github.com/tierq/tierq/internal/testtier"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
)

var renewalFor = flag.Duration("renewal", 0, "how long TestRenewalUnderLoad runs with tokens of 10 s; 0: briefly")

// renewalPlan sizes a run of TestRenewalUnderLoad.
type renewalPlan struct {
	life, lease, pace time.Duration // of a token, of a message, and between two publishes of a user
	rotateEvery       time.Duration
	rotations         int
	span              int64 // the renewals that a slow handler waits for
}

func newRenewalPlan() renewalPlan {
	if *renewalFor == 0 {
		return renewalPlan{life: 2 * time.Second, lease: time.Hour, pace: 25 * time.Millisecond,
			rotateEvery: time.Second, rotations: 1, span: 1}
	}
	const every = 25 * time.Second // A slow handler outlasts its lease, so the client must extend the lease.
	return renewalPlan{life: 10 * time.Second, lease: 30 * time.Second, pace: 4 * time.Millisecond,
		rotateEvery: every, rotations: max(int(*renewalFor/every), 1), span: 4}
}

// Producers and workers go on while their tokens expire, and while their issuer replaces and withdraws its key. Each
// group allows one attempt, so a counted attempt would show as a dead letter.
func TestRenewalUnderLoad(t *testing.T) {
	testtier.Integration(t, "a second or more of CPU")
	fleettest.Run(t, testRenewalUnderLoad)
}

func testRenewalUnderLoad(t *testing.T) {
	plan, issuer := newRenewalPlan(), issuertest.Start(t)
	trust := trustIssuer(t, issuer,
		IssuerRule{Claim: "sub", Value: "worker", Tenant: testTenant, Allow: []string{"produce:*", "consume:*"}},
		IssuerRule{Claim: "sub", Value: "backup", Role: "operator"})
	d, ctx := devFleet(t, trust)
	f := &partitionFleet{T: t, d: d, ctx: inTenant(t, ctx, d.Nodes)}
	f.c = f.renewing(client.Options{Token: operatorToken})
	jwts := func(life time.Duration, claims issuertest.Claims) client.TokenSource {
		return func(context.Context) (string, error) { return issuer.Token(life, claims), nil }
	}
	own := func(ctx context.Context) (string, error) {
		made, err := f.c.CreateToken(ctx, &tierqv1.Token{Tenant: testTenant, Roles: []string{"produce", "consume"},
			ExpiresUnixMs: uint64(time.Now().Add(plan.life).UnixMilli())})
		return made.GetToken(), err
	}
	// Only the withdrawal ends a lasting token. A host would take a young token for one of a key that is yet to come.
	brief, lasting := jwts(plan.life, nil), jwts(time.Hour, issuertest.Claims{"iat": time.Now().Unix() - 60})
	users := []*renewingUser{
		{queue: "direct", options: client.Options{TokenSource: brief}},
		{queue: "forwarded", options: client.Options{TokenSource: brief, Forward: true}, ordered: true},
		{queue: "polled", options: client.Options{TokenSource: brief, Forward: true}, polls: true},
		{queue: "own", options: client.Options{TokenSource: own, NoUpgrade: true}, ordered: true},
		{queue: "withdrawn", options: client.Options{TokenSource: lasting}},
	}
	f.oneAttempt("idle", 1)
	for _, u := range users {
		u.prepare(f, plan)
	}

	var running sync.WaitGroup
	defer running.Wait()
	loaded, endLoad := context.WithCancel(ctx)
	defer endLoad()
	for _, u := range users {
		running.Go(func() { u.run(loaded) })
	}
	poller, polled := f.renewing(client.Options{TokenSource: brief}), make(chan struct{})
	running.Go(func() {
		defer close(polled)
		_, err := poller.Receive(ctx, "idle", "g", client.ReceiveOptions{Wait: 2 * plan.life})
		assert.NoError(t, err, "a poll that outlasts every token")
	})
	for _, u := range users {
		fleettest.Await(t, u.spanning.Load, u.queue)
	}
	rotate := time.Tick(plan.rotateEvery)
	for range plan.rotations {
		<-rotate
		issuer.Rotate()
		issuer.Withdraw()
	}
	for _, u := range users {
		fleettest.Await(t, func() bool { return u.spans.Load() > 0 }, u.queue)
	}
	<-polled // By now the door has ended the first streams of every user.
	endLoad()
	running.Wait()
	for _, u := range users {
		u.check()
	}
	t.Logf("%d rotations, %d fetches of keys", plan.rotations, issuer.Fetches.Load())

	backup := issuertest.Claims{"sub": "backup"}
	saver := f.renewing(client.Options{Token: issuer.Token(-time.Hour, backup), TokenSource: jwts(time.Hour, backup)})
	require.NoError(t, saver.SaveShard(ctx, d.Nodes[0].APIAddr().String(), "idle", 0, io.Discard))
}

func (f *partitionFleet) renewing(o client.Options) *client.Client {
	return f.client(o)
}
