//go:build linux && upgrade

package upgrade

import (
	"fmt"
	"os"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/test/internal/rig"
)

// TestUpgradeRaisesNoFalseAlarm compares replicas while one host runs the release, as follower and as leader. A host of
// the first release is not compared, and a later one is equal. After its upgrade a round comes unasked, and finds that
// the release has computed the same state.
func TestUpgradeRaisesNoFalseAlarm(t *testing.T) {
	t.Parallel()
	for witnesses := range 2 {
		t.Run(fmt.Sprintf("%d full and %d witnesses", 3-witnesses, witnesses), func(t *testing.T) {
			t.Parallel()
			m := startMixed(t, 3-witnesses, witnesses)
			m.loadQueue("busy")
			m.CreateQueue(m.c, "varied", nil)
			m.CreateGroup(m.c, &tierqv1.CreateGroupRequest{Queue: "varied", Name: "g"})
			m.queues = append(m.queues, "varied")
			for _, leader := range []*rig.Host{m.old, m.Other(m.old)} {
				for _, name := range m.queues {
					m.vary()
					m.requireNoAlarm(m.checkUnder(leader, name))
				}
			}
			if witnesses == 0 { // a scheduled round needs two hosts that can compare
				m.requireNoAlarm(m.awaitRound("busy", m.verdict(), time.Now()))
			}

			// With a long interval, only the new version can be the reason for the next round.
			for _, h := range m.Full()[1:] {
				m.setInterval(h, "24h")
				m.swap(h, rig.Program(t))
			}
			upgraded := time.Now()
			m.swap(m.old, rig.Program(t))
			for _, name := range m.queues {
				require.Len(t, m.awaitRound(name, "equal", upgraded).Replicas, len(m.Full()))
			}
			m.finish()
			for _, h := range m.Hosts {
				log, err := os.ReadFile(h.Log)
				require.NoError(t, err)
				for _, event := range []string{"s-differ", "s-flawed", "-quarantined", "-damaged", "-stuck"} {
					require.Zero(t, strings.Count(string(log), `"event":"replica`+event), "host %d: %s", h.ID, event)
				}
			}
		})
	}
}

// mixed is a fleet whose first host runs the release. Its hosts also differ in processors, time zone and locale.
type mixed struct {
	*upgrade
	old *rig.Host
	c   *client.Client
}

func startMixed(t *testing.T, full, witnesses int) mixed {
	m := mixed{upgrade: layUpgrade(t, full, witnesses)}
	m.old = m.Hosts[0]
	m.old.Program = rig.Flags.Release
	for _, h := range m.Full()[1:] {
		m.setInterval(h, "2s")
	}
	for i, place := range []string{"TZ=UTC LANG=C", "TZ=Asia/Kathmandu LANG=tr_TR", "TZ=America/Lima LANG=de_DE"} {
		m.Hosts[i].Within = strings.Fields(fmt.Sprintf("env GOMAXPROCS=%d %s", 1<<i, place))
		m.Hosts[i].Start()
	}
	m.AwaitReady()
	m.c = m.Client(client.Options{})
	return m
}

func (m mixed) setInterval(h *rig.Host, interval string) {
	config := m.YAML(h) + "anti_entropy: {scrub_interval: 3s, interval: " + interval + "}\n"
	require.NoError(m.T, os.WriteFile(h.Config, []byte(config), 0o600))
}

// vary gives the queue "varied" delays, times to live, duplicates, a purge, retries, dead letters and open leases.
func (m mixed) vary() {
	ctx := m.T.Context()
	done := func(_ any, err error) { m.T.Helper(); require.NoError(m.T, err) }
	messages := make([]client.Message, 200)
	for i := range messages {
		messages[i] = []client.Message{
			{}, {Delay: time.Second}, {Delay: time.Hour}, {TTL: time.Second}, {DedupID: []byte{byte(i % 50)}},
		}[i%5]
		messages[i].Body = fmt.Append(nil, i)
	}
	published, err := m.c.Publish(ctx, "varied", messages...)
	require.NoError(m.T, err)
	m.oldCommand("queue", "purge", "varied", "--to", fmt.Sprint(published[0].Address/2+1))
	done(m.c.RedriveSelected(ctx, &tierqv1.RedriveDeadLettersRequest{Queue: "varied", Group: "g"}))
	got, err := m.c.Receive(ctx, "varied", "g", client.ReceiveOptions{Max: 40, Wait: 20 * time.Second})
	require.NoError(m.T, err)
	require.NotEmpty(m.T, got)
	for i, d := range got {
		if n, _ := strconv.Atoi(string(d.Body)); messages[n].TTL > 0 {
			continue // the message may have expired, which refuses its settle
		}
		switch i % 4 {
		case 0:
			done(m.c.Reject(ctx, "varied", "g", "bad", d.Receipt))
		case 1:
			done(m.c.Nack(ctx, "varied", "g", time.Minute, "later", d.Receipt))
		case 2:
			done(m.c.Ack(ctx, "varied", "g", d.Receipt))
		}
	}
}

// checkUnder returns a round during which a given host led. The fleet moves the lead back by itself.
func (m mixed) checkUnder(leader *rig.Host, queue string) (r *tierqv1.CheckRound) {
	q, err := m.Describe(queue)
	require.NoError(m.T, err)
	rig.Eventually(m.T, rig.ReadyWithin, fmt.Sprintf("a round of %s while host %d leads", queue, leader.ID),
		func() error {
			if err := m.c.MoveLeader(m.T.Context(), q.Partitions[0].Shard, leader.ID); err != nil {
				return err
			}
			r, err = m.c.CheckShard(m.T.Context(), queue, 0, nil)
			require.NoError(m.T, err)
			if m.LeaderHost(queue) != leader {
				return rig.ErrNotYet
			}
			return nil
		})
	return r
}

// verdict is that of a round in which the release's host has a replica.
func (m mixed) verdict() string {
	if m.release.first {
		return "not_compared"
	}
	return "equal"
}

func (m mixed) requireNoAlarm(r *tierqv1.CheckRound) {
	require.Equal(m.T, m.verdict(), r.Verdict, "%v", r)
	require.Len(m.T, r.Replicas, len(m.Full()))
	for _, row := range r.Replicas {
		leftOut := m.release.first && row.Host == m.old.ID
		require.Equal(m.T, leftOut, row.Root == "", "%v", r)
		if leftOut {
			require.Equal(m.T, "not_compared", row.Outcome)
			require.Contains(m.T, row.Reason, "older version")
		} else if len(r.Replicas) == 3 || !m.release.first {
			require.Equal(m.T, "equal", row.Outcome, "%v", r)
		}
	}
}

// awaitRound waits for a round that nobody asked for. The lead is kept from the release, whose rounds are rare or none.
func (m mixed) awaitRound(queue, verdict string, after time.Time) (r *tierqv1.CheckRound) {
	rig.Eventually(m.T, 3*rig.ReadyWithin, "a scheduled round of "+queue+" is "+verdict, func() error {
		status, err := m.c.CheckStatus(m.T.Context(), queue, 0)
		if err != nil {
			return err
		}
		if r = status.Last; r.GetVerdict() == verdict && r.BeganUnixMs > uint64(after.UnixMilli()) {
			return nil
		}
		if m.LeaderHost(queue).Program == rig.Flags.Release {
			_ = m.c.MoveLeader(m.T.Context(), status.Shard, m.Other(m.old).ID)
		}
		return fmt.Errorf("the last round is %v", r)
	})
	return r
}
