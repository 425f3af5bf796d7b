package node

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"github.com/tierq/tierq/host"
	"github.com/tierq/tierq/node/yamlfile"
	"github.com/tierq/tierq/queue/certs/certstest"
)

// The check, the start's log and the host's report must give the same warnings, and none of them may stop the host.
func TestFilesThatDoNotDoWhatTheyMean(t *testing.T) {
	const (
		fleet = `host: 1
paths_from_file: true
hosts:
  - {id: 1, raft: "a:1", peer: "a:2", api: "a:3"}
  - {id: 2, raft: "b:1", peer: "b:2", api: "b:3"}
  - {id: 3, raft: "c:1", peer: "c:2", role: witness}
`
		tls   = "tls: {cert: good/cert.pem, key: good/key.pem, ca: good/ca.pem}\n"
		api   = "api_tls: {cert: good/cert.pem, key: good/key.pem}\n"
		auth  = "auth: {required: true, operator_token_file: token}\n"
		plain = "insecure: [api, raft, peer]\n"
		year  = 365 * 24 * time.Hour
	)
	dir, ca := t.TempDir(), certstest.NewCA(t, "hosts")
	ca.Files(filepath.Join(dir, "good"), year, "a")
	ca.Files(filepath.Join(dir, "nameless"), year)
	ca.Files(filepath.Join(dir, "others"), year, "b")
	ca.Files(filepath.Join(dir, "ending"), 13*24*time.Hour, "a")
	certstest.NewCAFor(t, "old", 24*time.Hour).Files(filepath.Join(dir, "old-ca"), year, "a")
	certstest.Write(t, filepath.Join(dir, "token"), []byte(NewOperatorToken()))
	certstest.Write(t, filepath.Join(dir, "open"), []byte(NewOperatorToken()))
	require.NoError(t, os.Chmod(filepath.Join(dir, "open"), 0o644))
	with := func(section, folder string) string { return strings.ReplaceAll(section, "good", folder) }
	clientCA := strings.Replace(api, "}", ", ca: good/ca.pem}", 1)

	for _, tc := range []struct{ name, text, want string }{
		{"secure", fleet + tls + api + auth, ""},
		{"plain text on purpose", fleet + plain, ""},
		{"no tokens on purpose", fleet + tls + api + "auth: {required: false}", ""},
		{"a single server with tokens", "single: true\npaths_from_file: true\n" + auth, ""},
		{"a token file alone", fleet + tls + api + "auth: {operator_token_file: token}", "^auth: `required` is not"},
		{"TLS without tokens", fleet + tls + api, "^api_tls: .* everybody who reaches the port is an operator"},
		{"tokens beside an open peer port", fleet + plain + auth, "^auth.required: without `tls`"},
		{"no first token", fleet + tls + api + "auth: {required: true}", "nobody can log in"},
		{"host ids without TLS", fleet + plain + "tls_require_host_ids: true", "^tls_require_host_ids"},
		{"only a common name", fleet + with(tls, "nameless") + api + auth, `^tls.cert: .* name a \(a common name`},
		{"another host's names", fleet + with(tls, "others") + api + auth, `^tls.cert: .* name a \(it has "b"\)`},
		{"another API's names", fleet + tls + with(api, "others") + auth, "^api_tls.cert: .* lacks the name a"},
		{"the hosts' CA for clients", fleet + tls + clientCA, "^api_tls.ca: .* trusted as a host"},
		{"a certificate expires", fleet + with(tls+api, "ending") + auth, "^tls.cert: the certificate in .* expires"},
		{"the CA expires", fleet + with(tls, "old-ca") + api + auth, `^tls.ca: the CA "CN=old" in .* expires at`},
		{"the clients' CA expires", fleet + tls + strings.Replace(clientCA, "good/ca", "old-ca/ca", 1),
			"^api_tls.ca: the CA"},
		{"an open secret", fleet + tls + api + strings.Replace(auth, ": token", ": open", 1), "other users can read"},
		{"a host on loopback", strings.Replace(fleet, "c:2", "localhost:2", 1) + plain, `^hosts\[2\].peer: .* loopback`},
	} {
		t.Run(tc.name, func(t *testing.T) {
			path := filepath.Join(dir, "host.yaml")
			certstest.Write(t, path, []byte(tc.text))
			cfg, findings, err := CheckConfig(path)
			require.NoError(t, err)
			require.NotNil(t, cfg, findings)
			core, logs := observer.New(zap.WarnLevel)
			stores, err := cfg.openCerts(zap.NewNop())
			require.NoError(t, err)
			setup := newSetupWarnings(*cfg, stores, zap.New(core))
			if setup.refresh(); tc.want == "" {
				require.Empty(t, findings)
				require.Empty(t, setup.list())
				return
			}
			require.Len(t, findings, 1)
			assert.Equal(t, yamlfile.Ambiguous, findings[0].Kind)
			assert.Regexp(t, tc.want, findings[0].Text)
			assert.Positive(t, findings[0].Line)
			require.Len(t, setup.list(), 1)
			assert.Equal(t, findings[0].Text, setup.list()[0].Detail)
			require.Equal(t, 1, logs.Len(), "a warning is logged once")
			assert.Contains(t, logs.All()[0].Message, findings[0].Text)
		})
	}
}

func TestInodeWarnings(t *testing.T) {
	assert.Empty(t, inodeWarnings(host.DiskReading{}), "a file system without a fixed number")
	assert.Empty(t, inodeWarnings(host.DiskReading{FreeInodes: 100, TotalInodes: 1000}))
	assert.Len(t, inodeWarnings(host.DiskReading{FreeInodes: 99, TotalInodes: 1000}), 1)
	assert.Contains(t, inodeWarnings(host.DiskReading{TotalInodes: 1000, LacksInodes: true})[0].Detail, "no new replica")
}
