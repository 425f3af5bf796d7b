package node

import (
	"context"
	"crypto/x509"
	"errors"
	"sync"
	"time"

	"go.uber.org/zap"

	"github.com/tierq/tierq/queue/certs"
)

// certStores are a host's certificates. A nil store means plain text.
type certStores struct{ peerCerts, apiCerts *certs.Store }

// openCerts reads the files of the TLS that is configured.
func (c *Config) openCerts(log *zap.Logger) (stores certStores, err error) {
	own := func(cert *x509.Certificate) error { return certs.CheckHost(cert, "", c.Host, c.TLSRequireHostIDs) }
	open := func(section string, f *TLSFiles, mutual bool, check func(*x509.Certificate) error) *certs.Store {
		if f == nil {
			return nil
		}
		s, serr := certs.Open(certs.Options{
			Files: certs.Files(*f), Names: certs.Files{Cert: section + ".cert", Key: section + ".key", CA: section + ".ca"},
			Mutual: mutual, Check: check, Logger: log.With(zap.String("section", section)),
		})
		err = errors.Join(err, serr)
		return s
	}
	stores = certStores{open("tls", c.TLS, true, own), open("api_tls", c.APITLS, false, nil)}
	return stores, err
}

// watchCerts follows the certificates, the operator's token and the issuers' keys until close.
func (n *Node) watchCerts() {
	ctx, cancel := context.WithCancel(context.Background())
	var tasks sync.WaitGroup
	n.watching = func() { cancel(); tasks.Wait() }
	tasks.Go(func() { n.watchOperatorToken(ctx) })
	n.openLogin(ctx, &tasks)
	if n.cfg.Auth != nil || n.peerCerts != nil || n.apiCerts != nil {
		tasks.Go(func() { n.setup.watch(ctx) })
	}
	for _, s := range []*certs.Store{n.peerCerts, n.apiCerts} {
		if s != nil {
			tasks.Go(func() { s.Watch(ctx) })
		}
	}
}

// certEnds says, for each use, when the certificate ends.
func (n *Node) certEnds() map[string]time.Time {
	out := map[string]time.Time{}
	if n.peerCerts != nil {
		out["peer"] = n.peerCerts.Ends()
	}
	if n.apiCerts != nil {
		out["api"] = n.apiCerts.Ends()
	}
	return out
}
