package api

import (
	"context"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"connectrpc.com/connect"

	"github.com/tierq/tierq/node/internal/route"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/api/tierq/v1/tierqv1connect"
	"github.com/tierq/tierq/queue/code"
)

// A backup reads a replica at the address that SnapshotQueue names. A host without an address is named as
// CALLED/hosts/ID, where CALLED is the address that the client has used. The host that answers there relays the stream.
// Clients put the call's path after an address, so they need not know of this.

const relayPrefix = "/hosts/"

type (
	calledKey struct{}
	relayKey  struct{}
)

// Relays notes the address that a backup has called, and the host that it wants. It stands before the Door.
func Relays(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == tierqv1connect.SnapshotServiceSnapshotQueueProcedure {
			r = r.WithContext(context.WithValue(r.Context(), calledKey{}, r.Host))
		} else if host, ok := relayedHost(r.URL.Path); ok {
			r = r.Clone(context.WithValue(r.Context(), relayKey{}, host))
			r.URL.Path, r.URL.RawPath = tierqv1connect.SnapshotServiceSaveShardProcedure, ""
		}
		next.ServeHTTP(w, r)
	})
}

func relayedHost(path string) (uint64, bool) {
	rest, relayed := strings.CutPrefix(path, relayPrefix)
	id, saves := strings.CutSuffix(rest, tierqv1connect.SnapshotServiceSaveShardProcedure)
	if !relayed || !saves {
		return 0, false
	}
	host, err := strconv.ParseUint(id, 10, 64)
	return host, err == nil
}

// RelayAddr returns the address at which the caller of SnapshotQueue reads a host's replicas through this host.
func RelayAddr(ctx context.Context, host uint64) string {
	called, _ := ctx.Value(calledKey{}).(string)
	return called + relayPrefix + strconv.FormatUint(host, 10)
}

// relayTo returns the other host that a call of SaveShard wants, if any.
func (s snapshotService) relayTo(ctx context.Context) (uint64, bool) {
	host, ok := ctx.Value(relayKey{}).(uint64)
	return host, ok && s.router.Peer != nil && host != s.router.Self()
}

func (s snapshotService) relay(ctx context.Context, host uint64, m *tierqv1.SaveShardRequest,
	stream *connect.ServerStream[tierqv1.SaveShardResponse]) error {
	wanted := func(h HostInfo) bool { return h.ID == host && h.Role == "full" }
	if !slices.ContainsFunc(s.backend.Fleet().Hosts, wanted) {
		return code.New(code.UnknownHost, "host %d is not a full host of the fleet", host)
	}
	return route.Relay(ctx, s.router, host, m, stream.Send)
}
