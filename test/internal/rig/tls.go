//go:build linux

package rig

import (
	"fmt"
	"path/filepath"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/queue/certs"
	"github.com/tierq/tierq/queue/certs/certstest"
)

// Secure configures mutual TLS between the hosts of a fleet that does not run yet, and TLS for its clients. It returns
// the CA, and the file of the CA's certificate.
func (f *Fleet) Secure(validFor time.Duration) (ca *certstest.CA, roots string) {
	t := f.T
	t.Helper()
	ca = certstest.NewCA(t, "drill")
	for _, h := range f.Hosts {
		cert, key, roots := ca.Files(h.Certs("peer"), validFor, "127.0.0.1")
		h.Configure(fmt.Sprintf("tls: {cert: %s, key: %s, ca: %s}\n", cert, key, roots))
		if h.Role == "full" {
			cert, key, _ := ca.Files(h.Certs("api"), validFor, "127.0.0.1")
			h.Configure(fmt.Sprintf("api_tls: {cert: %s, key: %s}\n", cert, key))
		}
	}
	roots = filepath.Join(f.Dir, "roots.pem")
	certstest.Write(t, roots, ca.PEM)
	var err error
	f.tls, err = certs.Open(certs.Options{Files: certs.Files{CA: roots}})
	require.NoError(t, err)
	return ca, roots
}

// Certs returns the directory of one of the host's certificates. The use is "peer" or "api".
func (h *Host) Certs(use string) string {
	return filepath.Join(h.Fleet.Dir, fmt.Sprintf("%s-%d", use, h.ID))
}
