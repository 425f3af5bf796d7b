package transport

import (
	"crypto/x509"

	"github.com/tierq/tierq/host/internal/engine"
	"github.com/tierq/tierq/host/internal/fleetview"
	"github.com/tierq/tierq/queue/certs"
)

// Certificates checks who is at the other end of a connection with TLS.
type Certificates struct {
	cache          *fleetview.Cache
	requireHostIDs bool
}

// NewCertificates returns the checks for the fleet of a cache. requireHostIDs refuses certificates that name no host.
func NewCertificates(cache *fleetview.Cache, requireHostIDs bool) *Certificates {
	return &Certificates{cache: cache, requireHostIDs: requireHostIDs}
}

// CheckHost says whether a certificate is that of a host, 0 for any of the fleet.
func (c *Certificates) CheckHost(cert *x509.Certificate, hostID uint64) error {
	return certs.CheckHost(cert, c.cache.FleetName(), hostID, c.requireHostIDs)
}

// checkSource checks the certificate of who sends Raft messages; an empty source is a stream of chunks, which name no host.
func (c *Certificates) checkSource(cert *x509.Certificate, signed string) error {
	source, _ := splitSource(signed)
	if source == "" {
		return c.CheckHost(cert, 0)
	}
	id, err := engine.ParseTarget(source)
	if err != nil {
		return err
	}
	return c.CheckHost(cert, id)
}

// checkTarget checks the certificate of who answers at a Raft address; one that is of no host any more is that of any.
func (c *Certificates) checkTarget(cert *x509.Certificate, address string) error {
	id, _ := c.cache.Book().HostAt(address)
	return c.CheckHost(cert, id)
}
