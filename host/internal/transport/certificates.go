package transport

import (
	"crypto/x509"

	"github.com/tierq/tierq/host/internal/engine"
	"github.com/tierq/tierq/host/internal/fleetview"
	"github.com/tierq/tierq/queue/certs"
)

// Certificates checks that the TLS certificate at the other end of a connection belongs to the expected host.
//
// A certificate names its host by a URI, because hosts on one machine share names and addresses. Any host of the fleet
// may send snapshot chunks, because chunks name no host.
type Certificates struct {
	cache          *fleetview.Cache
	requireHostIDs bool
}

// NewCertificates returns the checks for the fleet of a cache. requireHostIDs refuses certificates that name no host.
func NewCertificates(cache *fleetview.Cache, requireHostIDs bool) *Certificates {
	return &Certificates{cache: cache, requireHostIDs: requireHostIDs}
}

// CheckHost returns an error unless a certificate belongs to the given host of this fleet. Host 0 stands for any host.
func (c *Certificates) CheckHost(cert *x509.Certificate, hostID uint64) error {
	return certs.CheckHost(cert, c.cache.FleetName(), hostID, c.requireHostIDs)
}

// checkSource checks the certificate of a host that sends Raft messages. The source is empty for snapshot chunks, which
// name no host.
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

// checkTarget checks the certificate of the host that answers at a Raft address. If no known host has that address, any
// host of the fleet passes.
func (c *Certificates) checkTarget(cert *x509.Certificate, address string) error {
	id, _ := c.cache.Book().HostAt(address)
	return c.CheckHost(cert, id)
}
