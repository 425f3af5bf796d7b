//go:build linux

package drill

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/host/freeport"
	"github.com/tierq/tierq/test/internal/rig"
)

// copyData copies the data directory of a host that is stopped or frozen.
func copyData(t *testing.T, h *rig.Host) string {
	t.Helper()
	copied := filepath.Join(t.TempDir(), "copy")
	require.NoError(t, os.CopyFS(copied, os.DirFS(h.Dir)))
	return copied
}

// putData gives a stopped host a copy of another directory.
func putData(t *testing.T, h *rig.Host, from string) {
	t.Helper()
	require.NoError(t, os.RemoveAll(h.Dir))
	require.NoError(t, os.CopyFS(h.Dir, os.DirFS(from)))
}

// refusedStart starts a host, which must end with the status that stops restarts, and name its section of the runbook.
func (d *drilling) refusedStart(h *rig.Host) {
	d.t.Helper()
	verb := map[string]string{"full": "serve", "witness": "witness"}[h.Role]
	r := d.shell(fmt.Sprintf("tierq %s --config %s", verb, h.Config))
	require.Equal(d.t, rig.ExitRefused, r.Exit, r.Stderr)
	last := regexp.MustCompile(`(?m)^tierq: .*`).FindString(r.Stderr)
	require.Contains(d.t, last, d.section.ID)
	d.say("host %d exits with %d: %s", h.ID, r.Exit, last)
}

// survivesLeader proves that the other full replica and the witness have their votes.
func (d *drilling) survivesLeader(l *traffic) {
	d.t.Helper()
	leader := d.f.LeaderHost(l.queue)
	d.say("kill -9 of host %d, which leads", leader.ID)
	leader.Kill()
	l.goesOn()
	leader.Restart()
}

// drillOlderCopy is RB-18: the leader's host and then the witness start from a snapshot of their disks.
func drillOlderCopy(d *drilling) {
	d.use(rig.NewFleet(d.t, 2, 1))
	l := d.load("rb-18", nil)
	for _, h := range []*rig.Host{d.f.LeaderHost("rb-18"), d.f.Witness()} {
		d.at(h)
		d.set("ASIDE", filepath.Join(d.t.TempDir(), "aside"))
		h.Kill()
		older := copyData(d.t, h)
		h.Restart()
		d.f.AwaitTwoCopies("rb-18")
		l.goesOn()
		h.Kill()
		newest := copyData(d.t, h)
		putData(d.t, h, older)
		d.refusedStart(h)
		d.refusedStart(h)
		require.Contains(d.t, rig.Tail(d.f.Other(h).Log, 1000), `"event":"host-refused"`)
		rig.Eventually(d.t, rig.ReadyWithin, "the doctor says that the host refuses to run", func() error {
			if rows := d.shell("tierq doctor").Stdout; !strings.Contains(rows, "host refuses to run") {
				return errors.New(rows)
			}
			return nil
		})
		d.do("look")
		rebuild := "rebuild-witness"
		if h.Role == "full" {
			rebuild = "rebuild"
			putData(d.t, h, newest)
			d.do("start")
			d.do("over")
			d.say("the same again, and the newest directory is gone")
			h.Kill()
			putData(d.t, h, older)
			d.refusedStart(h)
		}
		d.do("check")
		d.do(rebuild)
		d.do("over")
	}
	d.survivesLeader(l)
	l.finish()
}

// drillTwin is RB-18: a copy of a frozen host runs on other ports and takes publishes, and the original thaws.
func drillTwin(d *drilling) {
	d.use(rig.NewFleet(d.t, 2, 1))
	l := d.load("rb-18", nil)
	original := d.f.LeaderHost("rb-18")
	original.Pause()
	d.t.Cleanup(original.Kill)
	twin := &rig.Host{Fleet: d.f, Place: rig.Place{
		ID: original.ID, Role: original.Role, Dir: copyData(d.t, original),
		Raft: freeport.For(d.t), Peer: freeport.For(d.t), API: freeport.For(d.t), Admin: freeport.For(d.t),
		Config: original.Config + ".twin", Log: original.Log + ".twin",
	}}
	d.f.Hosts[original.ID-1] = twin
	require.NoError(d.t, os.WriteFile(twin.Config, []byte(d.f.YAML(twin)), 0o600))
	twin.Restart()
	d.use(d.f)
	d.at(twin)
	d.f.AwaitTwoCopies("rb-18")
	l.goesOn()

	d.say("the original of host %d thaws", original.ID)
	require.Equal(d.t, rig.ExitRefused, original.EndedBy(original.Resume), rig.Tail(original.Log, 15))
	require.Empty(d.t, original.Panicked())
	d.say("the original has ended: %s", rig.Tail(original.Log, 1))
	d.do("look")
	d.do("over")
	l.finish()
}

// damageLog changes a byte in the first record of a stopped host's log.
func damageLog(t *testing.T, h *rig.Host) {
	t.Helper()
	segments, err := filepath.Glob(filepath.Join(h.Dir, "wal", "*.seg"))
	require.NoError(t, err)
	content, err := os.ReadFile(segments[0])
	require.NoError(t, err)
	content[4096+32+4] ^= 1
	require.NoError(t, os.WriteFile(segments[0], content, 0o600))
}

// drillDamagedLog is RB-19: the logs of the leader's host and then of the witness have a changed byte.
func drillDamagedLog(d *drilling) {
	d.use(rig.NewFleet(d.t, 2, 1))
	l := d.load("rb-19", nil)
	for _, h := range []*rig.Host{d.f.LeaderHost("rb-19"), d.f.Witness()} {
		d.at(h)
		h.Kill()
		damageLog(d.t, h)
		h.Restart()
		require.Contains(d.t, d.do("look"), "log-lost")
		d.do("over")
	}
	d.survivesLeader(l)
	l.finish()
}

// drillOnlyLogDamaged is RB-19 on a single server.
func drillOnlyLogDamaged(d *drilling) {
	f := rig.LayFleet(d.t, 1, 0)
	h := f.Hosts[0]
	h.Configure("single: true\n")
	h.Restart()
	d.use(f)
	d.at(h)
	f.Command(h, "queue", "create", "rb-19")
	f.Command(h, "group", "create", "rb-19", "workers")
	f.Command(h, "send", "rb-19", "the only copy")
	d.set("QUEUE", "rb-19")
	d.set("ASIDE", filepath.Join(d.t.TempDir(), "aside"))
	d.set("BACKUP", filepath.Join(d.t.TempDir(), "recovered"))
	h.Stop()
	damageLog(d.t, h)
	d.refusedStart(h)
	printed := d.do("plan")
	require.Contains(d.t, printed, "the Raft log is gone")
	d.set("NUMBER", regexp.MustCompile(`--accept (\d+)`).FindStringSubmatch(printed)[1])
	d.do("take")
	d.do("single")
	d.do("over")
	require.Contains(d.t, f.Command(h, "receive", "rb-19", "--group", "workers", "--ack"), "the only copy")
}
