package node

import (
	"go.uber.org/zap"

	"github.com/tierq/tierq/host"
	"github.com/tierq/tierq/node/internal/testseam"
)

func init() {
	testseam.Open = func(config any, log *zap.Logger, adjust func(*host.Config)) (*testseam.Host, error) {
		cfg := config.(Config)
		cfg.dev = true
		n, err := open(cfg, Listeners{}, log, adjust)
		if err != nil {
			return nil, err
		}
		return &testseam.Host{Raft: n.raft, Member: n.member, Stop: n.Close, Kill: n.kill}, nil
	}
}

// kill is stop without the grace for open calls.
func (n *Node) kill() error {
	if n.api != nil {
		_ = n.api.Close()
	}
	return n.stop()
}
