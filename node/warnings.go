package node

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"github.com/tierq/tierq/host"
	"github.com/tierq/tierq/internal/ctxtime"
	"github.com/tierq/tierq/node/doctor"
	"github.com/tierq/tierq/node/internal/address"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/certs"
)

// maxWarnings is the limit of HostReading.warnings.
const maxWarnings = 50

// warnings lists what only this host can see, for `tierq doctor` and the console. It takes no lock that a write
// holds. A new kind needs a row in package doctor.
func (n *Node) warnings() []*tierqv1.HostWarning {
	all := slices.Concat(n.handshakeWarnings(), inodeWarnings(n.raft.DiskReading()), n.setup.list(),
		trailWarnings(n.acts), issuerWarnings(n.issuers), n.cfg.memory.warnings())
	return all[:min(len(all), maxWarnings)]
}

func (n *Node) handshakeWarnings() (warnings []*tierqv1.HostWarning) {
	if n.peerCerts == nil {
		return nil
	}
	var hosts []uint64
	for _, h := range n.raft.Catalog().Hosts() {
		hosts = append(hosts, h.ID)
	}
	for _, h := range n.cfg.Hosts { // The catalog lacks those that have not joined.
		hosts = append(hosts, h.ID)
	}
	slices.Sort(hosts)
	for _, id := range slices.Compact(hosts) {
		if why := n.raft.Peers().FailedHandshake(id); why != "" {
			w := newWarning(doctor.WarningHandshake, fmt.Sprintf("it cannot call host %d: %s", id, why))
			w.OtherHost, warnings = id, append(warnings, w)
		}
	}
	return warnings
}

// inodeWarnings warns below a tenth, as the alert TierQInodesLow does.
func inodeWarnings(disk host.DiskReading) []*tierqv1.HostWarning {
	if disk.FreeInodes >= disk.TotalInodes/10 {
		return nil
	}
	text := fmt.Sprintf("its disk has only %d of %d inodes free", disk.FreeInodes, disk.TotalInodes)
	if disk.LacksInodes {
		text += ", so it starts no new replica"
	}
	return []*tierqv1.HostWarning{newWarning(doctor.WarningInodes, text)}
}

// newWarning also takes a path or a name that is not UTF-8, which a message cannot carry.
func newWarning(kind, detail string) *tierqv1.HostWarning {
	return &tierqv1.HostWarning{Kind: kind, Detail: strings.ToValidUTF8(detail, "?")}
}

// setupWarnings caches the warnings about a host's configuration and the files that it names, and logs each new one.
type setupWarnings struct {
	cfg     Config
	stores  certStores
	log     *zap.Logger
	current atomic.Pointer[[]*tierqv1.HostWarning]
}

func newSetupWarnings(cfg Config, stores certStores, log *zap.Logger) *setupWarnings {
	s := &setupWarnings{cfg: cfg, stores: stores, log: log}
	s.current.Store(new([]*tierqv1.HostWarning))
	s.refresh()
	if cfg.needsTokens() && cfg.TLS == nil && address.Loopback(cfg.Bound().Peer) {
		log.Info("without `tls`, other users of this machine can reach the peer port, which needs no token")
	}
	return s
}

// list returns the warnings, which the caller must not change.
func (s *setupWarnings) list() []*tierqv1.HostWarning { return *s.current.Load() }

func (s *setupWarnings) refresh() {
	all := s.cfg.fileWarnings(s.stores, time.Now())
	for _, text := range s.cfg.Warnings() {
		all = append(all, newWarning(doctor.WarningConfig, text))
	}
	for _, w := range all {
		if !slices.ContainsFunc(s.list(), func(old *tierqv1.HostWarning) bool { return old.Detail == w.Detail }) {
			s.log.Warn("configuration: "+w.Detail, zap.String("key", leadingKey.FindString(w.Detail)))
		}
	}
	s.current.Store(&all)
}

// watch follows the files until ctx ends.
func (s *setupWarnings) watch(ctx context.Context) {
	for ctxtime.Sleep(ctx, certs.Interval) == nil {
		s.refresh()
	}
}
