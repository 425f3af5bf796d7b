package peer

import (
	"io"
	"net/http"
	"sync/atomic"
	"testing"
	"time"

	"connectrpc.com/connect"
	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/host/peer/peerv1"
	"github.com/tierq/tierq/internal/fleettest"
	"github.com/tierq/tierq/internal/network"
	"github.com/tierq/tierq/queue/certs"
	"github.com/tierq/tierq/queue/certs/certstest"
)

// trio is three started hosts. While cut is set, host 1 looks for host 2 at a port that takes connections and never
// answers.
type trio struct {
	hosts map[uint64]*testHost
	cut   atomic.Bool
}

func newTrio(t *testing.T, adjust func(*Config)) *trio {
	mute, err := network.Listen("127.0.0.1:0")
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, mute.Close()) })
	f := &trio{}
	f.hosts = newHostsWith(t, []uint64{1, 2, 3}, func(c *Config) {
		self, address := c.HostID, c.Address
		c.Address = func(id uint64) (string, bool) {
			if self == 1 && id == 2 && f.cut.Load() {
				return mute.Addr().String(), true
			}
			return address(id)
		}
		c.Progress = func() Progress { return Progress{} }
		adjust(c)
	})
	for _, h := range f.hosts {
		h.Start()
	}
	eventually(t, "all answer", func() bool { return f.hosts[1].Answers(2) && f.hosts[1].Answers(3) })
	return f
}

func TestThirdHostRelaysCalls(t *testing.T) {
	for _, mode := range []string{"plain", "tls"} {
		fleettest.Case(t, mode, func(t *testing.T) {
			ca := certstest.NewCA(t, "a")
			f := newTrio(t, func(c *Config) {
				if mode == "tls" {
					cert, key, roots := ca.Files(t.TempDir(), time.Hour, "127.0.0.1")
					files := certs.Files{Cert: cert, Key: key, CA: roots}
					var err error
					c.TLS, err = certs.Open(certs.Options{Files: files, Mutual: true})
					require.NoError(t, err)
				}
			})
			caller, third := f.hosts[1], f.hosts[3]
			for range 2 {
				f.cut.Store(true)
				eventually(t, "the relay works", func() bool { return caller.Relayed(2) && caller.Answers(2) })
				command := connect.NewRequest(&peerv1.ProposeCatalogRequest{Command: make([]byte, 1<<20)})
				resp, err := caller.Service(2).ProposeCatalog(t.Context(), command)
				require.NoError(t, err)
				require.Len(t, resp.Msg.Result, 1<<20)
				eventually(t, "the far host knows", func() bool { return f.hosts[2].Signals(1).Relays[2] == 3 })

				f.cut.Store(false)
				eventually(t, "the relay ends", func() bool { return !caller.Relayed(2) && third.tunnels.Load() == 0 })
				require.True(t, caller.Answers(2))
			}
			f.cut.Store(true)
			eventually(t, "a tunnel is open while the hosts close", func() bool { return caller.Relayed(2) })
		})
	}
}

func TestRelayThatIsNeededAgainStaysLonger(t *testing.T) { fleettest.Run(t, testRelayStaysLonger) }

func testRelayStaysLonger(t *testing.T) {
	f := newTrio(t, func(*Config) {})
	caller := f.hosts[1]
	outlastsCut := func() time.Duration {
		f.cut.Store(true)
		eventually(t, "the relay works", func() bool { return caller.Relayed(2) })
		f.cut.Store(false)
		mended := time.Now()
		require.Eventually(t, func() bool { return !caller.Relayed(2) }, time.Minute, time.Millisecond)
		return time.Since(mended)
	}
	long := (relapseAnswers - 1) * caller.cfg.Interval
	require.Less(t, outlastsCut(), long)
	require.GreaterOrEqual(t, outlastsCut(), long)
	eventually(t, "the tunnels close", func() bool { return f.hosts[3].tunnels.Load() == 0 })
	require.Less(t, outlastsCut(), long, "the link has worked for a while")

	f.cut.Store(true)
	eventually(t, "the relay works", func() bool { return caller.Relayed(2) })
	f.cut.Store(false)
	eventually(t, "the direct link answers", func() bool {
		p := caller.Peers
		p.mu.Lock()
		defer p.mu.Unlock()
		return p.others[2].relay.direct >= directAnswers
	})
	ended := time.Now()
	require.NoError(t, f.hosts[3].Close())
	eventually(t, "the relay ends with the third host", func() bool { return !caller.Relayed(2) })
	require.LessOrEqual(t, time.Since(ended), 2*caller.cfg.Interval, "before the far host counts as silent")
}

func TestOlderHostIsNotAskedToRelay(t *testing.T) {
	fleettest.Run(t, func(t *testing.T) {
		f := newTrio(t, func(c *Config) {
			if c.HostID == 3 {
				c.Progress = nil
			}
		})
		caller := f.hosts[1]
		f.cut.Store(true)
		eventually(t, "the host does not answer", func() bool { return !caller.Answers(2) })
		caller.Peers.mu.Lock()
		defer caller.Peers.mu.Unlock()
		require.Zero(t, caller.thirdHostLocked(2, 0))
	})
}

func TestTunnelLeadsOnlyToHostsOfTheFleet(t *testing.T) {
	fleettest.Run(t, func(t *testing.T) {
		f := newTrio(t, func(*Config) {})
		for to, want := range map[uint64]string{3: "status 400", 9: "status 502"} {
			_, err := f.hosts[1].dialTunnel(t.Context(), 3, to)
			require.ErrorContains(t, err, want)
		}
		f.hosts[3].tunnels.Add(maxTunnels)
		_, err := f.hosts[1].dialTunnel(t.Context(), 3, 2)
		require.ErrorContains(t, err, "status 503")
		f.hosts[3].tunnels.Add(-maxTunnels)

		stranger, err := http.NewRequest(http.MethodGet, "http://"+f.hosts[3].Addr().String()+tunnelPath, nil)
		require.NoError(t, err)
		stranger.Header = http.Header{"Connection": {"Upgrade"}, "Upgrade": {tunnelProtocol}, tunnelHeader: {"2"}}
		resp, err := (&http.Transport{DialContext: network.DialHTTP, DisableKeepAlives: true}).RoundTrip(stranger)
		require.NoError(t, err)
		defer resp.Body.Close()
		require.NotEqual(t, http.StatusSwitchingProtocols, resp.StatusCode)
		text, _ := io.ReadAll(resp.Body)
		require.Contains(t, string(text), "between the hosts of a fleet")
	})
}
