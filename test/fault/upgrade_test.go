//go:build linux && upgrade

package fault

import (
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
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/api/tierq/v1/tierqv1connect"
	"github.com/tierq/tierq/queue/client"
)

// TestUpgrade upgrades a fleet of the release host by host, under load, and creates a queue at every stage. The
// partitions take the new format level by themselves, and not before the last full host is upgraded.
func TestUpgrade(t *testing.T) {
	for witnesses := range 2 {
		t.Run(fmt.Sprintf("%d full and %d witnesses", 3-witnesses, witnesses), func(t *testing.T) {
			u := startRelease(t, 3-witnesses, witnesses)
			u.loadQueue("before")
			u.oldCommand("queue", "create", "reminders")
			u.oldCommand("send", "reminders", "call back", "--delay", "3s")
			u.oldCommand("queue", "create", "idle", "--partitions", "2")
			u.queues = append(u.queues, "reminders", "idle")
			u.oldCommand("tenant", "put", "acme", "--max-queues", "9")

			full := u.full()
			u.swap(full[0], tierq(t))
			u.loadQueue("tried")
			u.oldCommand("queue", "create", "brief")
			u.oldCommand("queue", "delete", "brief")
			u.swap(full[0], *releaseFlag) // the way back is open
			for _, h := range full[:len(full)-1] {
				u.swap(h, tierq(t))
				u.loadQueue(fmt.Sprint("mixed-", h.id))
				u.staysAt(u.release.level)
				u.serveTenant(h, fmt.Sprint("mixed-", h.id))
				u.limitTenantWhileMixed(h)
			}
			last := full[len(full)-1]
			u.takeOut(last)
			u.staysAt(u.release.level) // although only upgraded full hosts run
			u.bringBack(last, tierq(t))
			u.reaches(presentLevel)
			for _, witness := range u.hosts[len(full):] {
				if presentLevel > u.release.level {
					u.returnTooLate(full[0]) // Only an older witness keeps the catalog at the release's level.
				}
				u.limitTenantWhileMixed(last)
				u.swap(witness, tierq(t))
			}
			eventually(t, readyWithin, "the new quotas can be set", func() error { return u.limitTenant(last) })
			u.serveTenant(last, "after")
			u.loadQueue("after")
			u.reaches(presentLevel)

			require.Equal(t, "call back\n", u.oldCommand("receive", "reminders", "--wait", "20s", "--ack"))
			u.finish()
			u.returnAfterTheCatalog(full[0])
		})
	}
}

// upgrade is a fleet under load whose hosts change their program.
type upgrade struct {
	*fleet
	release release
	queues  []string
	books   map[string]*account // of the queues under load
	ends    []func()            // of the loads
}

func layUpgrade(t *testing.T, full, witnesses int) *upgrade {
	tierq(t) // built before the load begins
	return &upgrade{release: theRelease(t), fleet: layFleet(t, full, witnesses), books: map[string]*account{}}
}

func startRelease(t *testing.T, full, witnesses int) *upgrade {
	u := layUpgrade(t, full, witnesses)
	for _, h := range u.hosts {
		h.program = *releaseFlag
		h.start()
	}
	u.awaitReady()
	return u
}

// oldCommand runs the release's command line against the fleet.
func (u *upgrade) oldCommand(args ...string) string {
	cmd := exec.Command(*releaseFlag, append(args, "--addr", strings.Join(u.addrs(), ","), "--timeout", "60s")...)
	cmd.Stderr = u.t.Output()
	out, err := cmd.Output()
	require.NoError(u.t, err, "tierq %v", args)
	return string(out)
}

// loadQueue creates a queue, and publishes and consumes there until finish. The consumer also nacks and rejects.
func (u *upgrade) loadQueue(name string) {
	c, a := u.client(client.Options{}), newAccount()
	u.createQueue(c, name, &tierqv1.QueueOptions{TtlMs: uint64((24 * time.Hour).Milliseconds())})
	u.createGroup(c, &tierqv1.CreateGroupRequest{Queue: name, Name: "workers", Config: &tierqv1.GroupConfig{
		LeaseMs: 10_000, MaxAttempts: 100, DelaysMs: []uint64{20},
	}})
	stopConsumer := consume(u.fleet, a, name, "workers", 1, fickle(*seedFlag))
	stopPublisher := publishAt(u.t, c, a, name, 100)
	u.queues, u.books[name] = append(u.queues, name), a
	u.ends = append(u.ends, func() {
		stopPublisher()
		u.awaitFinished(name, "workers", readyWithin)
		stopConsumer()
		noteDeadLetters(u.t, c, a, name, "workers")
		totals := a.verifyPart(u.t, name)
		require.Zero(u.t, totals.refused+totals.unknown)
	})
	awaitAcks(u.t, a, 50)
}

// serveTenant moves a message through a new queue of the tenant that the release has made, beginning at h.
func (u *upgrade) serveTenant(h *host, queue string) {
	c := u.client(client.Options{Addrs: []string{h.api}, Tenant: "acme"})
	_, err := c.CreateQueue(u.t.Context(), &tierqv1.CreateQueueRequest{Name: queue, Partitions: 2})
	require.NoError(u.t, err)
	u.createGroup(c, &tierqv1.CreateGroupRequest{Queue: queue, Name: "g"})
	_, err = c.Publish(u.t.Context(), queue, client.Message{Body: []byte("hello")})
	require.NoError(u.t, err)
	got := u.oldCommand("receive", queue, "--tenant", "acme", "--group", "g", "--wait", "20s", "--ack")
	require.Equal(u.t, "hello\n", got)
}

// limitTenant asks h for a quota that the first release does not know.
func (u *upgrade) limitTenant(h *host) error {
	access := tierqv1connect.NewAccessServiceClient(u.plainHTTP(), "http://"+h.api)
	tenant := &tierqv1.Tenant{Name: "acme", MaxPartitions: new(uint32(100))}
	_, err := access.PutTenant(u.t.Context(), connect.NewRequest(&tierqv1.PutTenantRequest{Tenant: tenant}))
	return err
}

func (u *upgrade) limitTenantWhileMixed(h *host) {
	if u.release.first {
		require.ErrorContains(u.t, u.limitTenant(h), "upgrade that host")
		return
	}
	eventually(u.t, readyWithin, "the quotas of the release can be set", func() error { return u.limitTenant(h) })
}

// finish checks every account, and that the replicas of every partition are equal.
func (u *upgrade) finish() {
	for _, end := range u.ends {
		end()
	}
	for _, name := range u.queues {
		u.awaitConverged(name)
	}
}

func (u *upgrade) swap(h *host, program string) {
	u.takeOut(h)
	u.bringBack(h, program)
}

func (u *upgrade) takeOut(h *host) {
	for _, name := range u.queues {
		u.awaitTwoCopies(name)
	}
	h.stop()
	awaitAcksOfAll(u.t, u.books, 50)
}

func (u *upgrade) bringBack(h *host, program string) {
	h.program = program
	h.restart()
	for _, name := range u.queues {
		for _, full := range u.full() {
			u.awaitCaughtUp(full, name)
		}
	}
	awaitAcksOfAll(u.t, u.books, 50)
}

// returnTooLate starts the release on a directory of the new level. The release must stop the replicas and leave their
// data to the present program.
func (u *upgrade) returnTooLate(h *host) {
	u.takeOut(h)
	h.program = *releaseFlag
	h.restart()
	eventually(u.t, readyWithin, "the release stops its replicas", func() error {
		if strings.Count(tail(h.log, 1000), `"event":"replica-stuck"`) < len(u.queues) {
			return errNotYet
		}
		return nil
	})
	awaitAcksOfAll(u.t, u.books, 50)
	h.stop()
	u.bringBack(h, tierq(u.t))
}

// returnAfterTheCatalog runs the release on a catalog of the new level. The host does not get ready, and is unharmed.
func (u *upgrade) returnAfterTheCatalog(h *host) {
	u.oldCommand("queue", "create", "last")
	u.oldCommand("queue", "delete", "last")
	eventually(u.t, readyWithin, "the catalog is raised", func() error {
		raw, err := os.ReadFile(filepath.Join(h.dir, "catalog.copy"))
		require.NoError(u.t, err)
		view, err := catalog.DecodeView(raw)
		if err == nil && !view.Reached(catalog.LevelForget) {
			return errNotYet
		}
		return err
	})
	h.stop()
	h.program = *releaseFlag
	h.start()
	eventually(u.t, readyWithin, "the release stops its replica of the catalog", func() error {
		if !strings.Contains(tail(h.log, 1000), `"event":"replica-stuck","shard":1,`) {
			return errNotYet
		}
		return nil
	})
	require.Error(u.t, h.ready())
	h.kill()
	h.program = tierq(u.t)
	h.restart()
	for _, name := range u.queues {
		u.awaitConverged(name)
	}
}

// staysAt checks the level after some seconds of load. A level never falls, so the check covers the time before.
func (u *upgrade) staysAt(level int) {
	awaitAcksOfAll(u.t, u.books, 300)
	u.reaches(level)
}

func (u *upgrade) reaches(level int) {
	for _, h := range u.full() {
		if !h.running() {
			continue
		}
		for _, name := range u.queues {
			what := fmt.Sprintf("host %d has %s at format level %d", h.id, name, level)
			eventually(u.t, readyWithin, what, func() error { return h.hasLevel(name, level) })
		}
	}
}

func (h *host) hasLevel(queue string, level int) error {
	body, err := h.get("/stats?queue=" + queue)
	if err != nil {
		return err
	}
	var stats struct {
		Partitions []struct {
			Level int `json:"format_level"`
		}
	}
	require.NoError(h.f.t, json.Unmarshal(body, &stats))
	require.NotEmpty(h.f.t, stats.Partitions)
	for i, p := range stats.Partitions {
		if p.Level != level {
			return fmt.Errorf("partition %d is at level %d", i, p.Level)
		}
	}
	return nil
}
