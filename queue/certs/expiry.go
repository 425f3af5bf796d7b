package certs

import (
	"crypto/x509"
	"slices"
	"time"
)

// Expiry names a certificate without which handshakes fail, and when it expires.
type Expiry struct {
	Time time.Time
	// Name and File are those of the file that has the certificate, as in Options.Names and Options.Files.
	Name, File string
	// CA is the subject of a root or an intermediate certificate, and "" for the store's own certificate.
	CA string
}

// firstExpiry needs a certificate. With Options.Mutual, the chain that lasts longest counts, because a file may hold
// both the old and the new CA. Otherwise the roots check the other side, and count until the last one expires.
func (s *Store) firstExpiry(m *material, roots []*x509.Certificate) Expiry {
	o := &s.opts
	byEnd := func(a, b *x509.Certificate) int { return a.NotAfter.Compare(b.NotAfter) }
	first := func(chain []*x509.Certificate) *x509.Certificate { return slices.MinFunc(chain, byEnd) }
	needed := slices.Clone(m.chain)
	if o.Mutual {
		between := x509.NewCertPool()
		for _, c := range m.chain[1:] {
			between.AddCert(c)
		}
		// parsePair has verified the chain.
		chains, _ := m.chain[0].Verify(x509.VerifyOptions{Roots: m.roots, Intermediates: between, CurrentTime: o.Now()})
		roots = nil
		for _, chain := range chains {
			roots = append(roots, first(chain))
		}
	}
	if len(roots) > 0 {
		needed = append(needed, slices.MaxFunc(roots, byEnd))
	}
	c := first(needed)
	e := Expiry{Time: c.NotAfter, Name: o.Names.Cert, File: o.Cert}
	if c != m.chain[0] {
		e.CA = c.Subject.String()
	}
	if !slices.Contains(m.chain, c) {
		e.Name, e.File = o.Names.CA, o.CA
	}
	return e
}
