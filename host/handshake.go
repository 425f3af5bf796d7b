package host

import (
	"context"
	"crypto/x509"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/tierq/tierq/host/internal/fleetview"

	"github.com/lni/dragonboat/v4/raftio"
	"github.com/lni/dragonboat/v4/raftpb"
	"go.uber.org/zap"

	"github.com/tierq/tierq/host/event"
	"github.com/tierq/tierq/queue/certs"
)

// The engine's messages name the host that they come from, and no fleet: those of another fleet, whose address this host has been given, would be
// taken for its own, as shard and replica ids begin at 1 in every fleet. So the fleet rides along: behind the source of a batch, and as the
// deployment of a chunk, in place of the number that the engine would write. What carries no fleet is taken: it comes from a host that has learned of
// none yet, or is from before this.

const sourceSeparator = "/"

// signSource adds the fleet to a batch's source.
func signSource(source, fleet string) string {
	if fleet == "" {
		return source
	}
	return source + sourceSeparator + fleet
}

// splitSource takes it off again; fleet is empty if there is none.
func splitSource(signed string) (source, fleet string) {
	source, fleet, _ = strings.Cut(signed, sourceSeparator)
	return source, fleet
}

// deploymentOf is the fleet as a chunk carries it; 0: none.
func deploymentOf(fleet string) uint64 {
	if len(fleet) < 16 {
		return 0
	}
	n, err := strconv.ParseUint(fleet[:16], 16, 64)
	if err != nil {
		return 0
	}
	return n | 1<<63 // never one that the engine uses
}

// signingTransport writes the fleet into what this host sends.
type signingTransport struct {
	raftio.ITransport
	fleet func() string
}

// GetConnection implements raftio.ITransport.
func (t *signingTransport) GetConnection(ctx context.Context, target string) (raftio.IConnection, error) {
	c, err := t.ITransport.GetConnection(ctx, target)
	if err != nil {
		return nil, err
	}
	return &signingConn{IConnection: c, fleet: t.fleet}, nil
}

// GetSnapshotConnection implements raftio.ITransport.
func (t *signingTransport) GetSnapshotConnection(ctx context.Context, target string) (raftio.ISnapshotConnection, error) {
	c, err := t.ITransport.GetSnapshotConnection(ctx, target)
	if err != nil {
		return nil, err
	}
	return &signingChunks{c, t.fleet}, nil
}

type signingConn struct {
	raftio.IConnection
	fleet func() string

	signedFor [2]string // source and fleet
	signed    string
}

// SendMessageBatch implements raftio.IConnection.
func (c *signingConn) SendMessageBatch(batch raftpb.MessageBatch) error {
	if key := [2]string{batch.SourceAddress, c.fleet()}; key != c.signedFor {
		c.signedFor, c.signed = key, signSource(key[0], key[1])
	}
	batch.SourceAddress = c.signed
	return c.IConnection.SendMessageBatch(batch)
}

type signingChunks struct {
	raftio.ISnapshotConnection
	fleet func() string
}

// SendChunk implements raftio.ISnapshotConnection.
func (c *signingChunks) SendChunk(chunk raftpb.Chunk) error {
	if n := deploymentOf(c.fleet()); n != 0 {
		chunk.DeploymentId = n
	}
	return c.ISnapshotConnection.SendChunk(chunk)
}

// strangerEvery is how often a stranger at the Raft port is told of.
const strangerEvery = 10 * time.Second

// gatekeeper keeps from the engine what comes from another fleet, or is meant for another host.
type gatekeeper struct {
	self       uint64
	fleet      func() string
	deployment uint64 // the engine's own number
	log        *zap.Logger
	told       atomic.Int64 // unix ns
}

// mayTell says whether a line is due in the log.
func (g *gatekeeper) mayTell() bool {
	now, last := time.Now().UnixNano(), g.told.Load()
	return now-last >= int64(strangerEvery) && g.told.CompareAndSwap(last, now)
}

func (g *gatekeeper) stranger(from, fleet string) {
	if !g.mayTell() {
		return
	}
	g.log.Error("Raft messages of another fleet are refused: a host of that fleet has been given this host's address, or this one another fleet's data directory", event.Is("foreign-messages"),
		zap.String("from", from), zap.String("fleet", fleet), zap.String("own", g.fleet()))
}

// screen is a raftnet.Screen.
func (g *gatekeeper) screen(batch raftpb.MessageBatch) bool {
	source, fleet := splitSource(batch.SourceAddress)
	if own := g.fleet(); fleet != "" && own != "" && fleet != own {
		g.stranger(source, fleet)
		return false
	}
	if len(batch.Requests) != 1 || !isPulse(&batch.Requests[0]) || batch.Requests[0].To == g.self {
		return true
	}
	if g.mayTell() {
		g.log.Error("Raft messages for another host are refused: that host's address leads to this host",
			event.Is("foreign-messages"), zap.String("from", source), zap.Uint64("for", batch.Requests[0].To))
	}
	return false
}

// messages takes the fleet off the batches that have passed the screen.
func (g *gatekeeper) messages(next raftio.MessageHandler) raftio.MessageHandler {
	return func(batch raftpb.MessageBatch) {
		batch.SourceAddress, _ = splitSource(batch.SourceAddress)
		next(batch)
	}
}

func (g *gatekeeper) chunks(next raftio.ChunkHandler) raftio.ChunkHandler {
	return func(chunk raftpb.Chunk) bool {
		if chunk.DeploymentId != g.deployment {
			if own := deploymentOf(g.fleet()); own != 0 && chunk.DeploymentId != own {
				g.stranger("shard "+strconv.FormatUint(chunk.ShardID, 10)+" replica "+strconv.FormatUint(chunk.From, 10), strconv.FormatUint(chunk.DeploymentId, 16))
				return false
			}
			chunk.DeploymentId = g.deployment
		}
		return next(chunk)
	}
}

// certificates checks who is at the other end of a connection with TLS.
type certificates struct {
	cfg   *Config
	cache *fleetview.Cache
}

// checkHost says whether a certificate is that of a host, 0 for any of the fleet.
func (c *certificates) checkHost(cert *x509.Certificate, hostID uint64) error {
	return certs.CheckHost(cert, c.cache.FleetName(), hostID, c.cfg.RequireHostIDs)
}

// checkSource checks the certificate of who sends Raft messages; an empty source is a stream of chunks, which name no host.
func (c *certificates) checkSource(cert *x509.Certificate, signed string) error {
	source, _ := splitSource(signed)
	if source == "" {
		return c.checkHost(cert, 0)
	}
	id, err := ParseTarget(source)
	if err != nil {
		return err
	}
	return c.checkHost(cert, id)
}

// checkTarget checks the certificate of who answers at a Raft address; one that is of no host any more is that of any.
func (c *certificates) checkTarget(cert *x509.Certificate, address string) error {
	id, _ := c.cache.Book().HostAt(address)
	return c.checkHost(cert, id)
}
