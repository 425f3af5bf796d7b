package certs_test

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/queue/certs"
	"github.com/tierq/tierq/queue/certs/certstest"
)

func TestExpiryCoversTheCA(t *testing.T) {
	const day = 24 * time.Hour
	old, next := certstest.NewCAFor(t, "old", day), certstest.NewCAFor(t, "next", 100*day)
	for name, tc := range map[string]struct {
		issuer   *certstest.CA
		roots    []byte
		mutual   bool
		want     time.Duration
		file, ca string
	}{
		"the CA ends first":            {old, old.PEM, true, day, "ca", "CN=old"},
		"the own chain counts":         {old, slices.Concat(next.PEM, old.PEM), true, day, "ca", "CN=old"},
		"an unused CA does not count":  {next, slices.Concat(old.PEM, next.PEM), true, 50 * day, "cert", ""},
		"the clients' only CA":         {next, old.PEM, false, day, "ca", "CN=old"},
		"the clients have a newer one": {next, slices.Concat(old.PEM, next.PEM), false, 50 * day, "cert", ""},
	} {
		o := certs.Options{Mutual: tc.mutual}
		o.Cert, o.Key, o.CA = tc.issuer.Files(t.TempDir(), 50*day)
		certstest.Write(t, o.CA, tc.roots)
		s, err := certs.Open(o)
		require.NoError(t, err, name)
		require.WithinDuration(t, time.Now().Add(tc.want), s.Ends(), time.Hour, name)
		require.Equal(t, []string{tc.file, tc.ca}, []string{s.Expiry().Name, s.Expiry().CA}, name)
	}
}
