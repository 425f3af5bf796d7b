package node

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/fleettest"
	"github.com/tierq/tierq/internal/network"
	"github.com/tierq/tierq/node/api"
)

// openReady opens a host without a logger, and checks that its fleet is told the addresses that it has bound.
func openReady(t *testing.T, cfg Config) *Node {
	t.Helper()
	n, err := Open(cfg, Listeners{}, nil)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, n.Close()) })
	requireTold(t, n)
	return n
}

func requireTold(t *testing.T, n *Node) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	require.NoError(t, n.AwaitReady(ctx))
	cfg := n.Config()
	self := cfg.Self()
	told, _ := n.raft.Catalog().Host(n.id)
	require.Equal(t, Listen{self.clientAddr(), self.Raft, self.Peer},
		Listen{told.ClientAddr, told.RaftAddr, told.PeerAddr})
	if self.Role == RoleFull {
		require.Equal(t, portOf(n.APIAddr().String()), portOf(cfg.Bound().API))
	}
	for _, addr := range []string{told.ClientAddr, told.RaftAddr, told.PeerAddr, cfg.Admin} {
		if addr != "" {
			conn, err := network.Dial(t.Context(), addr)
			require.NoError(t, err)
			require.NoError(t, conn.Close())
		}
	}
}

func TestPortZeroOfASingleServer(t *testing.T) { fleettest.Run(t, testPortZeroOfASingleServer) }

func testPortZeroOfASingleServer(t *testing.T) {
	cfg := Config{Single: true, Data: t.TempDir(), Hosts: []HostConfig{{API: anyLoopbackPort}}}
	n := openReady(t, cfg)
	require.Equal(t, HostConfig{API: anyLoopbackPort}, cfg.Hosts[0], "the caller's list is left alone")
	_, _, err := n.CreateQueue(t.Context(), api.CreateQueue{Name: "q"})
	require.NoError(t, err)
	first := n.Config().Hosts[0]
	require.NoError(t, n.Close())

	// Another program has taken the API port and the Raft port. The peer port is still free.
	for _, addr := range []string{first.API, first.Raft} {
		if l, err := network.Listen(addr); err == nil {
			defer l.Close()
		}
	}
	n = openReady(t, cfg)
	second := n.Config().Hosts[0]
	require.NotEqual(t, first.Raft, second.Raft)
	require.Equal(t, first.Peer, second.Peer)
	_, err = n.DescribeQueue(t.Context(), "q", nil)
	require.NoError(t, err)
}

func TestPortZeroInOptions(t *testing.T) { fleettest.Run(t, testPortZeroInOptions) }

func testPortZeroInOptions(t *testing.T) {
	cfg, err := SingleOptions{Data: t.TempDir(), API: anyLoopbackPort}.Config()
	require.NoError(t, err)
	require.NotEqual(t, singleAdmin, openReady(t, cfg).AdminAddr().String())
	openReady(t, Config{Single: true, Data: t.TempDir(), Listen: Listen{API: anyLoopbackPort}})
}

func TestPortZeroOfADevelopmentFleet(t *testing.T) {
	fleettest.Run(t, testPortZeroOfADevelopmentFleet)
}

func testPortZeroOfADevelopmentFleet(t *testing.T) {
	cfg := DevConfig{Dir: t.TempDir(), API: anyLoopbackPort}
	for range 2 {
		d, err := OpenDev(cfg, nil)
		require.NoError(t, err)
		t.Cleanup(func() { _ = d.Close() })
		for _, n := range d.Nodes {
			requireTold(t, n)
		}
		require.NoError(t, d.Close())
	}
}

func TestPortZeroIsRefusedIfNobodyCouldFindIt(t *testing.T) {
	for text, want := range map[string]string{
		configWith("127.0.0.1:5", "127.0.0.1:0"): "hosts[1].peer: 127.0.0.1:0: only a single server",
		plus("listen: {api: '127.0.0.1:0'}"):     "listen.api: 127.0.0.1:0 binds any port, but others are sent to",
	} {
		_, err := ParseConfig([]byte(text))
		require.ErrorContains(t, err, want)
	}
}

func TestOptionsAreRefusedByField(t *testing.T) { fleettest.Run(t, testOptionsAreRefusedByField) }

func testOptionsAreRefusedByField(t *testing.T) {
	_, err := SingleOptions{Data: t.TempDir(), API: "7188"}.Config()
	require.ErrorContains(t, err, `SingleOptions.API: "7188" is not HOST:PORT`)
	require.ErrorContains(t, WithFlags(err), `--api: "7188" is not HOST:PORT`)
	err = DevConfig{Admin: ":7191"}.Validate()
	require.Regexp(t, `^DevConfig.Admin: :7191 is not a loopback .* set Insecure`, err)
	require.NotContains(t, err.Error(), "--")
	require.ErrorContains(t, DevConfig{API: singleAdmin}.Validate(), "DevConfig.Admin: API binds")

	_, err = Open(Config{
		Single: true, MaxLogBytes: 1, Hosts: []HostConfig{{API: ":1", Peer: "x"}}, TLS: &TLSFiles{},
		SQS: SQSConfig{URL: "x"},
	}, Listeners{}, nil)
	for _, field := range []string{"MaxLogBytes", "Hosts[0].Peer", "Insecure", "TLS.CA", "SQS.URL"} {
		require.ErrorContains(t, err, "(Config."+field+")")
	}
	_, err = ParseConfig([]byte(plus("max_log_bytes: 1")))
	require.Regexp(t, `max_log_bytes: .* leave the key out$`, err, "a file's reader gets keys only")
}
