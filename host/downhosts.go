package host

import (
	"context"
	"slices"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/host/internal/task"
	"github.com/tierq/tierq/queue/code"
)

// DownHosts returns the fleet's hosts that are silent, or cut off from most other hosts, by id. This host may be among
// them. A host that has just started has had no time to hear the others, and takes them to be up.
func (h *RaftHost) DownHosts() (ids []uint64) {
	hosts, age := h.Catalog().Hosts(), h.tasks.Uptime()
	for _, each := range hosts {
		alive, silent := h.Alive(each.ID)
		if !alive && (silent < age || age > 2*h.cfg.Silence) || 2*cutFrom(h.links.all(), each.ID) >= len(hosts) {
			ids = append(ids, each.ID)
		}
	}
	return ids
}

// cutFrom counts the hosts with which a host has a cut link.
func cutFrom(cut []Link, hostID uint64) int {
	others := map[uint64]bool{}
	for _, l := range cut {
		switch hostID {
		case l.From:
			others[l.To] = true
		case l.To:
			others[l.From] = true
		}
	}
	return len(others)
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
		if task.Pause(ctx, h.cfg.ReportInterval); ctx.Err() != nil || slices.Equal(down, h.DownHosts()) {
			return r, nil
		}
	}
}
