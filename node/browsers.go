package node

import (
	"fmt"
	"net/http"

	"github.com/tierq/tierq/node/api"
	"github.com/tierq/tierq/node/internal/browser"
	"github.com/tierq/tierq/queue/code"
)

func (c *Config) browserPolicy() (*browser.Policy, error) {
	self, bound := c.Self(), c.Bound()
	p, err := browser.NewPolicy(c.BrowserAllow, self.clientAddr(), self.Peer, bound.API, bound.Peer, c.Admin)
	if err != nil {
		return nil, fmt.Errorf("browser_allow: %w", err)
	}
	return p, nil
}

// refuseForeignPages puts the configuration's policy for browsers in front of a server's handler.
func (n *Node) refuseForeignPages(s *http.Server) { s.Handler = withoutForeignPages(n, s.Handler) }

func (c *Config) validBrowserPolicy() *browser.Policy {
	policy, err := c.browserPolicy()
	if err != nil {
		panic("BUG: the configuration was not validated: " + err.Error())
	}
	return policy
}

func withoutForeignPages(n *Node, next http.Handler) http.Handler {
	policy := n.cfg.validBrowserPolicy()
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		err := policy.Check(r)
		if err == nil {
			next.ServeHTTP(w, r)
			return
		}
		n.metrics.refused.WithLabelValues(code.NotPermitted.String()).Inc()
		api.Refuse(w, r, code.New(code.NotPermitted,
			"%v: add it to `browser_allow` in the host's configuration, or to --browser-allow of `tierq dev`", err))
	})
}
