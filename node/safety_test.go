package node

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"github.com/tierq/tierq/host/freeport"
	"github.com/tierq/tierq/internal/fleettest"
	"github.com/tierq/tierq/internal/network"
	"github.com/tierq/tierq/queue/certs/certstest"
)

// loneConfig is the first host of a fleet whose other hosts never start.
func loneConfig(t *testing.T) Config {
	free := func() string { return freeport.For(t) }
	return Config{Host: 1, Data: t.TempDir(), Admin: free(), Hosts: []HostConfig{
		{ID: 1, Raft: free(), Peer: free(), API: free()},
		{ID: 2, Raft: free(), Peer: free(), API: free()},
		{ID: 3, Raft: free(), Peer: free(), Role: RoleWitness},
	}}
}

func openLone(t *testing.T, c Config) (*Node, *observer.ObservedLogs) {
	core, logs := observer.New(zap.WarnLevel)
	n, err := Open(c, Listeners{}, zap.New(core))
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, n.stop()) })
	return n, logs
}

// askAs calls a listener with headers, given as names and values. Host is one of them.
func askAs(t *testing.T, method, target string, headers ...string) (status int, body string) {
	r, err := http.NewRequestWithContext(t.Context(), method, "http://"+target, strings.NewReader("{}"))
	require.NoError(t, err)
	r.Header.Set("Content-Type", "application/json")
	for i := 0; i < len(headers); i += 2 {
		r.Header.Set(headers[i], headers[i+1])
	}
	r.Host = r.Header.Get("Host")
	res, err := (&http.Transport{DialContext: network.DialHTTP, DisableKeepAlives: true}).RoundTrip(r)
	require.NoError(t, err)
	defer res.Body.Close()
	b, err := io.ReadAll(res.Body)
	require.NoError(t, err)
	return res.StatusCode, string(b)
}

const statusPath = "/tierq.v1.StatusService/FleetStatus"

func TestListenersRefuseForeignPages(t *testing.T) {
	fleettest.Run(t, testListenersRefuseForeignPages)
}

func testListenersRefuseForeignPages(t *testing.T) {
	c := loneConfig(t)
	c.BrowserAllow = []string{"queues.example"}
	openLone(t, c)
	for target, method := range map[string]string{
		c.Self().API + statusPath:                          http.MethodPost,
		c.Self().Peer + "/tierq.peer.v1.PeerService/Hello": http.MethodPost,
		c.Admin + "/stats?queue=*":                         http.MethodGet,
		c.Admin + "/debug/pprof/":                          http.MethodGet,
	} {
		for _, page := range [][]string{
			{"Host", "page.example", "Origin", "http://page.example"},
			{"Host", "page.example", "User-Agent", "Mozilla/5.0"},
			{"Origin", "http://page.example"},
		} {
			status, body := askAs(t, method, target, page...)
			require.Equal(t, http.StatusForbidden, status, "%s %v", target, page)
			require.Contains(t, body, "browser_allow")
			require.NotContains(t, body, "page.example")
		}
		for _, other := range [][]string{
			{"Host", "any.example"},
			{"User-Agent", "Mozilla/5.0"},
			{"Host", "queues.example", "Origin", "https://queues.example"},
		} {
			status, body := askAs(t, method, target, other...)
			require.Equal(t, http.StatusOK, status, "%s %v: %s", target, other, body)
		}
	}
	c.BrowserAllow = []string{"*"}
	require.ErrorContains(t, c.Validate(), `browser_allow: "*"`)
}

func TestPageWithATokenIsServed(t *testing.T) { fleettest.Run(t, testPageWithATokenIsServed) }

func testPageWithATokenIsServed(t *testing.T) {
	c, token := loneConfig(t), NewOperatorToken()
	c.Auth = &AuthConfig{Required: true, OperatorTokenFile: filepath.Join(t.TempDir(), "token")}
	require.NoError(t, os.WriteFile(c.Auth.OperatorTokenFile, []byte(token), 0o600))
	openLone(t, c)
	page := []string{"Host", "page.example", "Origin", "http://page.example", "Authorization", "Bearer " + token}
	status, _ := askAs(t, http.MethodPost, c.Self().API+statusPath, page...)
	require.Equal(t, http.StatusOK, status)
	status, _ = askAs(t, http.MethodGet, c.Admin+"/healthz", page...)
	require.Equal(t, http.StatusForbidden, status, "the admin port knows no tokens")
}

func loneTLSConfig(t *testing.T) Config {
	c, ca := loneConfig(t), certstest.NewCA(t, "hosts")
	c.TLS, c.APITLS = &TLSFiles{}, &TLSFiles{}
	for _, f := range []*TLSFiles{c.TLS, c.APITLS} {
		f.Cert, f.Key, f.CA = ca.Files(t.TempDir(), time.Hour, "127.0.0.1")
	}
	return c
}

func TestFailedHandshakeIsInTheLog(t *testing.T) { fleettest.Run(t, testFailedHandshakeIsInTheLog) }

func testFailedHandshakeIsInTheLog(t *testing.T) {
	c := loneTLSConfig(t)
	_, logs := openLone(t, c)
	for listener, addr := range map[string]string{"api": c.Self().API, "peer": c.Self().Peer} {
		conn, err := network.Dial(t.Context(), addr)
		require.NoError(t, err)
		_, err = io.WriteString(conn, "this is not TLS")
		require.NoError(t, err)
		require.NoError(t, conn.Close())
		lines := func() []observer.LoggedEntry { return logs.FilterField(zap.String("listener", listener)).All() }
		require.Eventually(t, func() bool { return len(lines()) > 0 }, 30*time.Second, 5*time.Millisecond)
		require.Contains(t, lines()[0].ContextMap()["error"], "TLS handshake error")
	}
}

func TestHostWarnsOfReadableSecrets(t *testing.T) {
	fleettest.Run(t, testHostWarnsOfReadableSecrets)
}

func testHostWarnsOfReadableSecrets(t *testing.T) {
	c := loneTLSConfig(t)
	c.Auth = &AuthConfig{OperatorTokenFile: filepath.Join(t.TempDir(), "token")}
	require.NoError(t, os.WriteFile(c.Auth.OperatorTokenFile, []byte(NewOperatorToken()), 0o600))
	require.NoError(t, os.Chmod(c.Auth.OperatorTokenFile, 0o644))
	require.NoError(t, os.Chmod(c.APITLS.Key, 0o640))
	_, logs := openLone(t, c)
	var keys []any
	for _, line := range logs.FilterMessageSnippet("chmod 600").All() {
		keys = append(keys, line.ContextMap()["key"])
	}
	require.Equal(t, []any{"auth.operator_token_file", "api_tls.key"}, keys)
}

func TestDataArePrivate(t *testing.T) { fleettest.Run(t, testDataArePrivate) }

func testDataArePrivate(t *testing.T) {
	c := loneConfig(t)
	others := func(name string) os.FileMode {
		info, err := os.Stat(filepath.Join(c.Data, name))
		require.NoError(t, err)
		return info.Mode() & 0o077
	}
	require.NoError(t, os.Chmod(c.Data, 0o755))
	n, _ := openLone(t, c)
	require.NoError(t, n.stop())
	for _, name := range []string{".", "state", "wal", "LOCK"} {
		require.Zero(t, others(name), name)
	}

	// An earlier version has left its data open, and the operator has moved the store to another disk.
	moved := filepath.Join(t.TempDir(), "state")
	require.NoError(t, os.Rename(filepath.Join(c.Data, "state"), moved))
	require.NoError(t, os.Symlink(moved, filepath.Join(c.Data, "state")))
	own, err := os.ReadDir(c.Data)
	require.NoError(t, err)
	for _, e := range own {
		require.NoError(t, os.Chmod(filepath.Join(c.Data, e.Name()), 0o755))
	}
	require.NoError(t, os.Mkdir(filepath.Join(c.Data, "notes"), 0o700))
	require.NoError(t, os.Chmod(filepath.Join(c.Data, "notes"), 0o755))
	n, _ = openLone(t, c)
	require.NoError(t, n.stop())
	for _, e := range own {
		require.Zero(t, others(e.Name()), e.Name())
	}
	require.EqualValues(t, 0o055, others("notes"), "the directory is not the host's")
}

func TestHostWritesThroughNoLink(t *testing.T) { fleettest.Run(t, testHostWritesThroughNoLink) }

func testHostWritesThroughNoLink(t *testing.T) {
	c := loneConfig(t)
	n, _ := openLone(t, c)
	require.NoError(t, n.stop())
	target := filepath.Join(t.TempDir(), "thesis.txt")
	require.NoError(t, os.WriteFile(target, []byte("thesis"), 0o600))
	for i := range 100 {
		require.NoError(t, os.MkdirAll(filepath.Join(c.Data, "raft", "many", fmt.Sprint(i)), 0o700))
	}
	for _, name := range []string{
		"LOCK", "crash.log", "reserve", "replicas.journal.next", "state/LOCK", "wal/LOCK",
		"raft/many/0/a", "raft/many/99/a",
	} {
		link := filepath.Join(c.Data, name)
		require.NoError(t, os.RemoveAll(link))
		require.NoError(t, os.Symlink(target, link))
		n, err := Open(c, Listeners{}, zap.NewNop())
		if err == nil {
			require.NoError(t, n.stop())
		}
		require.ErrorContains(t, err, link+" is a link")
		text, err := os.ReadFile(target)
		require.NoError(t, err)
		require.Equal(t, "thesis", string(text), name)
		require.NoError(t, os.Remove(link))
	}
}
