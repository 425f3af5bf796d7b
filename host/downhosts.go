package host

import (
	"context"
	"slices"
	"time"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/queue/code"
)

// DownHosts returns the fleet's hosts that this host does not reach, by id. A host that has just started has had no
// time to hear the others, and takes them to be up.
func (h *RaftHost) DownHosts() (ids []uint64) {
	for _, other := range h.Catalog().Hosts() {
		_, silent := h.Alive(other.ID)
		if age := time.Since(h.begun); !h.Reachable(other.ID) && (silent < age || age > 2*h.cfg.Silence) {
			ids = append(ids, other.ID)
		}
	}
	return ids
}

// proposePlacing proposes a command that places new shards, and keeps them from the hosts that are down. A refusal for
// those hosts stands only if they are still down a moment later: all hosts seem silent to a host that has stalled.
func (h *RaftHost) proposePlacing(ctx context.Context, c catalog.Command) (catalog.Result, error) {
	for {
		down := h.DownHosts()
		if len(down) == 0 || !h.Catalog().Reached(catalog.LevelForget) {
			return h.proposeUntilAnswered(ctx, c)
		}
		r, err := h.proposeUntilAnswered(ctx, &catalog.Avoiding{Hosts: down, Command: c})
		if err != nil || r.Code != code.Unavailable {
			return r, err
		}
		if pause(ctx, h.cfg.ReportInterval); ctx.Err() != nil || slices.Equal(down, h.DownHosts()) {
			return r, nil
		}
	}
}
