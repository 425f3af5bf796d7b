package host

import (
	"context"
	"errors"
	"time"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/queue/code"
)

// The bounds of a join token's life.
const (
	DefaultJoinTokenTTL = time.Hour
	MaxJoinTokenTTL     = 7 * 24 * time.Hour
)

// Join takes a new host into a running fleet that at least one host of its list belongs to, and returns it as the catalog has it. Its data
// directory must be empty, or that of an earlier attempt. The host does not run yet: open it and start it after that.
func Join(ctx context.Context, cfg Config, token string) (_ catalog.Host, err error) {
	cfg.EnsureDefaults()
	if err := cfg.Validate(); err != nil {
		return catalog.Host{}, err
	}
	id, hash, err := catalog.ParseJoinToken(token)
	if err != nil {
		return catalog.Host{}, code.New(code.AuthFailed, "%v", err)
	}
	h := newRaftHost(cfg)
	defer func() { err = errors.Join(err, h.release()) }()
	if err := h.openParts(); err != nil {
		return catalog.Host{}, err
	}
	return h.joiner.Join(ctx, id, hash)
}
