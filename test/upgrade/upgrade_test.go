//go:build linux && upgrade

package upgrade

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"connectrpc.com/connect"
	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/queue"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/api/tierq/v1/tierqv1connect"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/test/internal/account"
	"github.com/tierq/tierq/test/internal/rig"
)

// TestUpgrade upgrades a fleet of the release host by host, under load, and creates a queue at every stage. The
// partitions take the new format level by themselves, and not before the last full host is upgraded. If the release
// has the present levels, the whole fleet returns to the release at the end.
func TestUpgrade(t *testing.T) {
	t.Parallel()
	for witnesses := range 2 {
		t.Run(fmt.Sprintf("%d full and %d witnesses", 3-witnesses, witnesses), func(t *testing.T) {
			t.Parallel()
			u := startRelease(t, 3-witnesses, witnesses)
			u.loadQueue("before")
			u.oldCommand("queue", "create", "reminders")
			u.oldCommand("send", "reminders", "call back", "--delay", "3s")
			u.oldCommand("queue", "create", "idle", "--partitions", "2")
			u.queues = append(u.queues, "reminders", "idle")
			u.oldCommand("tenant", "put", "acme", "--max-queues", "9")

			full := u.Full()
			u.swap(full[0], rig.Program(t))
			u.loadQueue("tried")
			u.oldCommand("queue", "create", "brief")
			u.oldCommand("queue", "delete", "brief")
			u.swap(full[0], rig.Flags.Release) // the way back is open
			for _, h := range full[:len(full)-1] {
				u.swap(h, rig.Program(t))
				u.loadQueue(fmt.Sprint("mixed-", h.ID))
				u.staysAt(u.release.level)
				u.serveTenant(h, fmt.Sprint("mixed-", h.ID))
				u.limitTenantWhileMixed(h)
			}
			last := full[len(full)-1]
			u.takeOut(last)
			u.staysAt(u.release.level) // although only upgraded full hosts run
			last.Configure(wholeBodies)
			u.bringBack(last, rig.Program(t))
			u.reaches(presentLevel)
			for _, witness := range u.Hosts[len(full):] {
				if presentLevel > u.release.level {
					u.returnTooLate(full[0]) // Only an older witness keeps the catalog at the release's level.
				}
				u.limitTenantWhileMixed(last)
				u.swap(witness, rig.Program(t))
			}
			rig.Eventually(t, rig.ReadyWithin, "the new quotas can be set", func() error { return u.limitTenant(last) })
			u.serveTenant(last, "after")
			u.loadQueue("after")
			u.reaches(presentLevel)

			require.Equal(t, "call back\n", u.oldCommand("receive", "reminders", "--wait", "20s", "--ack"))
			if presentLevel == u.release.level && presentCatalog == u.release.catalog {
				u.unconfigure(last, wholeBodies)
				for _, h := range u.Hosts {
					u.swap(h, rig.Flags.Release)
				}
			}
			u.finish()
			if presentCatalog > u.release.catalog {
				u.returnAfterTheCatalog(last)
				u.returnToReferences(full[0])
			}
		})
	}
}

// upgrade is a fleet under load whose hosts change their program.
type upgrade struct {
	*rig.Fleet
	release release
	queues  []string
	books   map[string]*account.Account // of the queues under load
	ends    []func()                    // of the loads
}

func layUpgrade(t *testing.T, full, witnesses int) *upgrade {
	rig.Program(t) // built before the load begins
	return &upgrade{release: theRelease(t), Fleet: rig.LayFleet(t, full, witnesses),
		books: map[string]*account.Account{}}
}

func startRelease(t *testing.T, full, witnesses int) *upgrade {
	u := layUpgrade(t, full, witnesses)
	for _, h := range u.Hosts {
		h.Program = rig.Flags.Release
		h.Start()
	}
	u.AwaitReady()
	return u
}

// oldCommand runs the release's command line against the fleet.
func (u *upgrade) oldCommand(args ...string) string {
	cmd := exec.Command(rig.Flags.Release, append(args, "--addr", strings.Join(u.Addrs(), ","), "--timeout", "60s")...)
	cmd.Stderr = u.T.Output()
	out, err := cmd.Output()
	require.NoError(u.T, err, "tierq %v", args)
	return string(out)
}

// loadRate is the number of messages a second that each queue under load gets.
func loadRate() int { return rig.Size(30, 100) }

// loadQueue creates a queue, and publishes and consumes there until finish. The consumer also nacks and rejects.
func (u *upgrade) loadQueue(name string) {
	c, a := u.Client(client.Options{}), account.New()
	u.CreateQueue(c, name, &tierqv1.QueueOptions{TtlMs: uint64((24 * time.Hour).Milliseconds())})
	u.CreateGroup(c, &tierqv1.CreateGroupRequest{Queue: name, Name: "workers", Config: &tierqv1.GroupConfig{
		LeaseMs: 10_000, MaxAttempts: 100, DelaysMs: []uint64{20},
	}})
	stopConsumer := account.Consume(u.Fleet, a, name, "workers", 1, account.Fickle(rig.Flags.Seed))
	stopPublisher := account.PublishAt(u.T, c, a, name, loadRate())
	u.queues, u.books[name] = append(u.queues, name), a
	u.ends = append(u.ends, func() {
		stopPublisher()
		u.AwaitFinished(name, "workers", rig.ReadyWithin)
		stopConsumer()
		account.NoteDeadLetters(u.T, c, a, name, "workers")
		totals := a.VerifyPart(u.T, name)
		require.Zero(u.T, totals.Refused+totals.Unknown)
	})
	account.AwaitAcks(u.T, a, loadRate()/2)
}

// serveTenant moves a message through a new queue of the tenant that the release has made, beginning at h.
func (u *upgrade) serveTenant(h *rig.Host, queue string) {
	c := u.Client(client.Options{Addrs: []string{h.API}, Tenant: "acme"})
	_, err := c.CreateQueue(u.T.Context(), &tierqv1.CreateQueueRequest{Name: queue, Partitions: 2})
	require.NoError(u.T, err)
	u.CreateGroup(c, &tierqv1.CreateGroupRequest{Queue: queue, Name: "g"})
	_, err = c.Publish(u.T.Context(), queue, client.Message{Body: []byte("hello")})
	require.NoError(u.T, err)
	got := u.oldCommand("receive", queue, "--tenant", "acme", "--group", "g", "--wait", "20s", "--ack")
	require.Equal(u.T, "hello\n", got)
}

// limitTenant asks h for a quota that the first release does not know.
func (u *upgrade) limitTenant(h *rig.Host) error {
	access := tierqv1connect.NewAccessServiceClient(u.PlainHTTP(), "http://"+h.API)
	tenant := &tierqv1.Tenant{Name: "acme", MaxPartitions: new(uint32(100))}
	_, err := access.PutTenant(u.T.Context(), connect.NewRequest(&tierqv1.PutTenantRequest{Tenant: tenant}))
	return err
}

func (u *upgrade) limitTenantWhileMixed(h *rig.Host) {
	if u.release.first {
		require.ErrorContains(u.T, u.limitTenant(h), "upgrade that host")
		return
	}
	rig.Eventually(u.T, rig.ReadyWithin, "the quotas of the release can be set",
		func() error { return u.limitTenant(h) })
}

// finish checks every account, and that the replicas of every partition are equal.
func (u *upgrade) finish() {
	for _, end := range u.ends {
		end()
	}
	for _, name := range u.queues {
		u.AwaitConverged(name)
	}
}

func (u *upgrade) swap(h *rig.Host, program string) {
	u.takeOut(h)
	u.bringBack(h, program)
}

func (u *upgrade) takeOut(h *rig.Host) {
	for _, name := range u.queues {
		u.AwaitTwoCopies(name)
	}
	h.Stop()
	account.AwaitAcksOfAll(u.T, u.books, loadRate()/2)
}

func (u *upgrade) bringBack(h *rig.Host, program string) {
	h.Program = program
	h.Restart()
	for _, name := range u.queues {
		for _, full := range u.Full() {
			u.AwaitCaughtUp(full, name)
		}
	}
	account.AwaitAcksOfAll(u.T, u.books, loadRate()/2)
}

// returnTooLate starts the release on a directory of the new level. The release must stop the replicas and leave their
// data to the present program.
func (u *upgrade) returnTooLate(h *rig.Host) {
	u.takeOut(h)
	h.Program = rig.Flags.Release
	if u.release.level < queue.LevelCollect {
		h.Restart()
	} else {
		h.Start() // Later releases are not ready until their replicas have caught up.
	}
	rig.Eventually(u.T, rig.ReadyWithin, "the release stops its replicas", func() error {
		if strings.Count(rig.Tail(h.Log, 1000), `"event":"replica-stuck"`) < len(u.queues) {
			return rig.ErrNotYet
		}
		return nil
	})
	account.AwaitAcksOfAll(u.T, u.books, loadRate()/2)
	h.Stop()
	u.bringBack(h, rig.Program(u.T))
}

// returnAfterTheCatalog runs the release on a catalog of the new level. The host does not get ready, and is unharmed.
func (u *upgrade) returnAfterTheCatalog(h *rig.Host) {
	u.oldCommand("queue", "create", "last")
	u.oldCommand("queue", "delete", "last")
	rig.Eventually(u.T, rig.ReadyWithin, "the catalog is raised", func() error {
		raw, err := os.ReadFile(filepath.Join(h.Dir, "catalog.copy"))
		require.NoError(u.T, err)
		view, err := catalog.DecodeView(raw)
		if err == nil && !view.Reached(presentCatalog) {
			return rig.ErrNotYet
		}
		return err
	})
	h.Stop()
	u.unconfigure(h, wholeBodies)
	h.Program = rig.Flags.Release
	h.Start()
	rig.Eventually(u.T, rig.ReadyWithin, "the release stops its replica of the catalog", func() error {
		if !strings.Contains(rig.Tail(h.Log, 1000), `"event":"replica-stuck","shard":1,`) {
			return rig.ErrNotYet
		}
		return nil
	})
	require.Error(u.T, h.Ready())
	h.Kill()
	h.Program = rig.Program(u.T)
	h.Restart()
	for _, name := range u.queues {
		u.AwaitConverged(name)
	}
}

// wholeBodies keeps a host from referring to bodies in its Raft log, so that a release can still open its directory.
const wholeBodies = "no_body_references: true\n"

func (u *upgrade) unconfigure(h *rig.Host, line string) {
	raw, err := os.ReadFile(h.Config)
	require.NoError(u.T, err)
	require.NoError(u.T, os.WriteFile(h.Config, []byte(strings.Replace(string(raw), line, "", 1)), 0o600))
}

// returnToReferences runs the release on a directory whose store refers to the Raft log. The release would cut those
// bodies from the log, so it must refuse the directory.
func (u *upgrade) returnToReferences(h *rig.Host) {
	h.Stop()
	ctx, cancel := context.WithTimeout(u.T.Context(), rig.ReadyWithin)
	defer cancel()
	serve := exec.CommandContext(ctx, rig.Flags.Release, h.Verb(), "--config", h.Config)
	serve.Dir = u.Dir
	out, err := serve.CombinedOutput()
	require.Error(u.T, err)
	require.Contains(u.T, string(out), "identity.json has version 2, which this binary does not know")
	h.Restart()
	for _, name := range u.queues {
		u.AwaitConverged(name)
	}
}

// staysAt checks the level after some seconds of load. A level never falls, so the check covers the time before.
func (u *upgrade) staysAt(level int) {
	account.AwaitAcksOfAll(u.T, u.books, 3*loadRate())
	u.reaches(level)
}

func (u *upgrade) reaches(level int) {
	for _, h := range u.Full() {
		if !h.Running() {
			continue
		}
		for _, name := range u.queues {
			what := fmt.Sprintf("host %d has %s at format level %d", h.ID, name, level)
			rig.Eventually(u.T, rig.ReadyWithin, what, func() error { return hasLevel(h, name, level) })
		}
	}
}

func hasLevel(h *rig.Host, queue string, level int) error {
	body, err := h.Get("/stats?queue=" + queue)
	if err != nil {
		return err
	}
	var stats struct {
		Partitions []struct {
			Level int `json:"format_level"`
		}
	}
	require.NoError(h.Fleet.T, json.Unmarshal(body, &stats))
	require.NotEmpty(h.Fleet.T, stats.Partitions)
	for i, p := range stats.Partitions {
		if p.Level != level {
			return fmt.Errorf("partition %d is at level %d", i, p.Level)
		}
	}
	return nil
}
