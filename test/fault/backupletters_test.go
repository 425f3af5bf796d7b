//go:build linux && integration

package fault

import (
	"context"
	"flag"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/node/backup"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/queue/code"
	"github.com/tierq/tierq/test/internal/rig"
	"github.com/tierq/tierq/test/internal/sqsuser"
)

var backups = flag.Int("backups", 2, "backups of TestFaultBackupsOfMovingLetters")

// letterRoutes are the queues whose letters circle, each with its dead-letter queue: a chain, and a pair of SQS in the
// other order of names.
var letterRoutes = [][2]string{{"a", "m"}, {"m", "z"}, {"y", "b"}}

// circling is a load under which no message is ever finished: consumers reject, and redrives and move tasks bring back.
type circling struct {
	sqsuser.User
	rejected [3]atomic.Int64 // by route
	resting  atomic.Bool     // during a restore
	running  sync.WaitGroup

	mu        sync.Mutex
	confirmed map[string]bool
}

// repeatedly calls step until the test ends. A step ignores errors, because hosts fail and the next one tries again.
func (l *circling) repeatedly(every time.Duration, step func(context.Context)) {
	ctx := l.T.Context()
	l.running.Go(func() {
		for tick := time.Tick(every); ctx.Err() == nil; <-tick {
			if l.resting.Load() {
				continue
			}
			attempt, cancel := context.WithTimeout(ctx, 5*time.Second)
			step(attempt)
			cancel()
		}
	})
}

func receiveSome(ctx context.Context, c *client.Client, queue string, most int) (bodies, receipts []string) {
	got, _ := c.Receive(ctx, queue, "", client.ReceiveOptions{Max: most, Lease: 5 * time.Second})
	for _, d := range got {
		bodies, receipts = append(bodies, string(d.Body)), append(receipts, d.Receipt)
	}
	return bodies, receipts
}

func newCircling(t *testing.T) *circling {
	l := &circling{User: sqsuser.New(rig.NewFleet(t, 3, 0)), confirmed: map[string]bool{}}
	for _, line := range []string{
		"queue create a --partitions 2 --ordering key", "queue create m", "queue create z",
		"group create a $default --dead-letter-queue m --key-batches", "group create m $default --dead-letter-queue z",
	} {
		l.Command(l.Hosts[0], strings.Fields(line)...)
	}
	b := l.Create("b", nil)
	l.Create("y", map[string]any{"RedrivePolicy": b.RedrivePolicy(5)})
	move, c, sent := map[string]any{"SourceArn": b.ARN(), "MaxNumberOfMessagesPerSecond": 200}, l.Native, 0

	t.Cleanup(l.running.Wait)
	l.repeatedly(20*time.Millisecond, func(ctx context.Context) {
		sent++
		m := client.Message{Body: fmt.Append(nil, sent), Key: fmt.Append(nil, sent%41)}
		if _, err := c.Publish(ctx, []string{"a", "y"}[sent%2], m); err == nil {
			l.mu.Lock()
			defer l.mu.Unlock()
			l.confirmed[string(m.Body)] = true
		}
	})
	for i, route := range letterRoutes {
		l.repeatedly(50*time.Millisecond, func(ctx context.Context) {
			if _, receipts := receiveSome(ctx, c, route[0], []int{20, 5, 20}[i]); len(receipts) > 0 {
				_, _ = c.Reject(ctx, route[0], "", "again", receipts...)
				l.rejected[i].Add(int64(len(receipts)))
			}
		})
		l.repeatedly(200*time.Millisecond, func(ctx context.Context) {
			if route[0] == "y" {
				_ = l.Callers[l.Turn.Add(1)%3].SQS(ctx, "StartMessageMoveTask", move, nil)
			} else {
				_, _ = c.StartRedrive(ctx, &tierqv1.StartRedriveRequest{Queue: route[0], RatePerSecond: 200})
			}
		})
	}
	return l
}

func (l *circling) sent() map[string]bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return maps.Clone(l.confirmed)
}

// awaitMotion waits until each route has had more deaths than new messages can explain.
func (l *circling) awaitMotion() {
	l.resting.Store(false)
	before := len(l.sent())
	for i := range l.rejected {
		l.rejected[i].Store(0)
	}
	for i, route := range letterRoutes {
		rig.Eventually(l.T, 2*time.Minute, "letters circle through "+route[1], func() error {
			if n := int(l.rejected[i].Load()) - (len(l.sent())-before)/2; n < 30 {
				return fmt.Errorf("%d have come back", n)
			}
			return nil
		})
	}
}

// slowSource gives letters the time to move between two partitions of a backup, as large queues do.
type slowSource struct {
	*client.Client
	load   *circling
	midway func()
}

func (s slowSource) SaveShard(ctx context.Context, addr, queue string, partition uint32, w io.Writer) error {
	if queue == "m" {
		s.midway()
	}
	want := len(s.load.sent()) + 10
	err := rig.Poll(time.Minute, func() error {
		if n := len(s.load.sent()); n < want {
			return fmt.Errorf("%d of %d publishes", n, want)
		}
		return nil
	})
	if err != nil {
		return err
	}
	return s.Client.SaveShard(ctx, addr, queue, partition, w)
}

func (l *circling) save(dir, base string, midway func()) error {
	source := slowSource{l.Native, l, sync.OnceFunc(midway)}
	as := func(_ context.Context, _ string, f func(backup.Client) error) error { return f(source) }
	m, err := backup.Fleet{As: as, Base: base}.SaveAll(l.T.Context(), dir, nil)
	if err == nil && m.Doubt != "" {
		return fmt.Errorf("%s", m.Doubt)
	}
	return err
}

// requireRestored restores a backup queue by queue, brings its letters back, and takes all from the first queues.
func requireRestored(t *testing.T, to *rig.Fleet, dir string, order []string, want map[string]bool) (twice int) {
	c, missing := to.Client(client.Options{}), maps.Clone(want)
	for _, name := range order {
		_, err := backup.Restore(t.Context(), c, dir, backup.RestoreOptions{Queue: name})
		require.NoError(t, err)
	}
	rig.Eventually(t, time.Minute, "every message is back", func() error {
		for _, route := range letterRoutes {
			_, _ = c.StartRedrive(t.Context(), &tierqv1.StartRedriveRequest{Queue: route[0]})
		}
		for _, name := range []string{"a", "a", "y"} {
			bodies, receipts := receiveSome(t.Context(), c, name, 1000)
			for _, body := range bodies {
				if want[body] && !missing[body] {
					twice++
				}
				delete(missing, body)
			}
			_, _ = c.Ack(t.Context(), name, "", receipts...)
		}
		if len(missing) > 0 {
			return fmt.Errorf("%d of %d are missing", len(missing), len(want))
		}
		return nil
	})
	for _, name := range order {
		require.NoError(t, c.DeleteQueue(t.Context(), name))
	}
	return twice
}

// TestFaultBackupsOfMovingLetters: each restore has every message that was confirmed before its save began, although
// letters move between the queues all the time. Every other save builds on the one before.
func TestFaultBackupsOfMovingLetters(t *testing.T) {
	rig.NeedsProcesses(t)
	t.Parallel()
	l, to := newCircling(t), rig.NewFleet(t, 3, 0)
	var leader *rig.Host
	nothing, partitions := func() {}, 1
	troubles := []struct {
		name         string
		begins, ends func()
	}{
		{"no trouble", nothing, nothing},
		{"the catalog's leader is killed", func() { leader.Kill() }, func() { leader.Start() }},
		{"a second backup begins and ends", func() {
			if err := l.save(t.TempDir(), "", nothing); err != nil {
				t.Error(err)
			}
		}, nothing},
		{"the catalog's leader is frozen", func() { leader.Pause() }, func() { leader.Resume() }},
		{"a queue grows", func() {
			partitions++
			l.Command(leader, "queue", "grow", "m", "--partitions", fmt.Sprint(partitions))
		}, nothing},
	}
	order, last := []string{"a", "b", "m", "y", "z"}, ""
	for i := range *backups {
		l.awaitMotion()
		rig.Eventually(t, rig.ReadyWithin, "the catalog has a leader", func() error {
			status, err := l.Native.FleetStatus(t.Context())
			if status.GetCatalogLeaderHost() == 0 {
				return fmt.Errorf("none: %v", err)
			}
			leader = l.Host(status.GetCatalogLeaderHost())
			return nil
		})
		trouble, want, dir, began := troubles[i%len(troubles)], l.sent(), t.TempDir(), time.Now()
		require.NoError(t, l.save(dir, []string{"", last}[i%2], trouble.begins), trouble.name)
		took := time.Since(began).Round(100 * time.Millisecond)
		l.resting.Store(true)
		trouble.ends()
		leader.AwaitReady()
		twice := requireRestored(t, to, dir, order, want)
		t.Logf("backup %d (%s) in %v: all %d messages restored, %d twice", i+1, trouble.name, took, len(want), twice)
		last = dir
		slices.Reverse(order)
	}
}

// A backup dies under its hold. Its tenant's letters go on by themselves, and those of another tenant never wait.
func TestFaultBackupThatDies(t *testing.T) {
	rig.NeedsProcesses(t)
	t.Parallel()
	f := rig.NewTenantFleet(t, 2, 1)
	in := func(tenant, line string) string {
		return f.Command(f.Hosts[0], append(strings.Fields(line), "--tenant", tenant)...)
	}
	await := func(tenant, line, text string) {
		rig.Eventually(t, time.Minute, line+" shows "+text, func() error {
			if out := in(tenant, line); !strings.Contains(out, text) {
				return fmt.Errorf("%s", out)
			}
			return nil
		})
	}
	for _, tenant := range []string{f.Tenant, "default"} {
		for _, line := range []string{"queue create q", "queue create dead",
			"group create q w --dead-letter-queue dead", "send q first", "send q second", "message bury q 1 --group w"} {
			in(tenant, line)
		}
		await(tenant, "browse dead", "first")
	}
	c := f.Client(client.Options{})
	hold, err := c.HoldLetters(t.Context(), &tierqv1.HoldLettersRequest{Id: 1})
	require.NoError(t, err)
	in(f.Tenant, "dead redrive q 1 --group w --detach")
	await(f.Tenant, "dead status q", "a backup is running")
	in(f.Tenant, "message bury q 2 --group w")
	in("default", "message bury q 2 --group w")
	await("default", "browse dead", "second")
	require.Contains(t, in(f.Tenant, "dead list q --group w"), "pending")

	await(f.Tenant, "dead status q", "completed")
	await(f.Tenant, "browse dead", "second")
	_, err = c.HoldLetters(t.Context(), &tierqv1.HoldLettersRequest{Id: 1, Since: hold.GetSince()})
	require.True(t, code.Is(err, code.MutationFenced), "%v", err)
}

// Without a quorum of the catalog, letters still move, and a backup says that it may lack some.
func TestFaultBackupWithoutTheCatalog(t *testing.T) {
	rig.NeedsProcesses(t)
	if *backups <= 2 {
		t.Skip("run `make fault NAME=backups`")
	}
	t.Parallel()
	f := rig.NewFleet(t, 7, 0)
	at, lost := f.Host(7), f.Hosts[:3]
	var names []string
	for i := 0; len(names) < 2; i++ {
		name := fmt.Sprint("q", i)
		f.Command(at, "queue", "create", name)
		f.Command(at, "group", "create", name, "w")
		f.Command(at, "send", name, "of-"+name)
		q, err := f.Describe(name)
		require.NoError(t, err)
		if len(slices.DeleteFunc(q.Partitions[0].Replicas, func(r *tierqv1.Replica) bool { return r.Host <= 3 })) >= 2 {
			names = append(names, name)
		}
	}
	f.Command(at, "group", "configure", names[0], "w", "--dead-letter-queue", names[1])
	for _, h := range lost {
		h.Kill()
	}
	m, err := backup.Save(t.Context(), f.Client(client.Options{}), names, t.TempDir(), nil)
	require.NoError(t, err)
	require.Contains(t, m.Doubt, "may lack dead letters")
	f.Command(at, "message", "bury", names[0], "1", "--group", "w")
	rig.Eventually(t, time.Minute, "the letter has moved", func() error {
		if g, err := f.Group(names[0], "w"); g.GetExported() != 1 {
			return fmt.Errorf("%v: %v", g, err)
		}
		return nil
	})
}
