//go:build linux

package fault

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
)

// copyData copies the data directory of a host that is stopped or frozen.
func copyData(t *testing.T, h *host) string {
	t.Helper()
	copied := filepath.Join(t.TempDir(), "copy")
	require.NoError(t, os.CopyFS(copied, os.DirFS(h.dir)))
	return copied
}

// putData gives a stopped host a copy of another directory.
func putData(t *testing.T, h *host, from string) {
	t.Helper()
	require.NoError(t, os.RemoveAll(h.dir))
	require.NoError(t, os.CopyFS(h.dir, os.DirFS(from)))
}

// refusedStart starts a host, which must end with the status that stops restarts, and name its section of the runbook.
func (d *drilling) refusedStart(h *host) {
	d.t.Helper()
	verb := map[string]string{"full": "serve", "witness": "witness"}[h.role]
	r := d.shell(fmt.Sprintf("tierq %s --config %s", verb, h.config))
	require.Equal(d.t, exitRefused, r.exit, r.stderr)
	last := regexp.MustCompile(`(?m)^tierq: .*`).FindString(r.stderr)
	require.Contains(d.t, last, d.section.id)
	d.say("host %d exits with %d: %s", h.id, r.exit, last)
}

// survivesLeader proves that the other full replica and the witness have their votes.
func (d *drilling) survivesLeader(l *traffic) {
	d.t.Helper()
	leader := d.f.leaderHost(l.queue)
	d.say("kill -9 of host %d, which leads", leader.id)
	leader.kill()
	l.goesOn()
	leader.restart()
}

// drillOlderCopy is RB-18: the leader's host and then the witness start from a snapshot of their disks.
func drillOlderCopy(d *drilling) {
	d.use(newFleet(d.t, 2, 1))
	l := d.load("rb-18", nil)
	for _, h := range []*host{d.f.leaderHost("rb-18"), d.f.witness()} {
		d.at(h)
		d.set("ASIDE", filepath.Join(d.t.TempDir(), "aside"))
		h.kill()
		older := copyData(d.t, h)
		h.restart()
		d.f.awaitTwoCopies("rb-18")
		l.goesOn()
		h.kill()
		newest := copyData(d.t, h)
		putData(d.t, h, older)
		d.refusedStart(h)
		d.refusedStart(h)
		require.Contains(d.t, tail(d.f.other(h).log, 1000), `"event":"host-refused"`)
		eventually(d.t, readyWithin, "the doctor says that the host refuses to run", func() error {
			if rows := d.shell("tierq doctor").stdout; !strings.Contains(rows, "host refuses to run") {
				return errors.New(rows)
			}
			return nil
		})
		d.do("look")
		rebuild := "rebuild-witness"
		if h.role == "full" {
			rebuild = "rebuild"
			putData(d.t, h, newest)
			d.do("start")
			d.do("over")
			d.say("the same again, and the newest directory is gone")
			h.kill()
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
	d.use(newFleet(d.t, 2, 1))
	l := d.load("rb-18", nil)
	original := d.f.leaderHost("rb-18")
	original.pause()
	d.t.Cleanup(original.kill)
	twin := &host{f: d.f, id: original.id, role: original.role, dir: copyData(d.t, original),
		raft: freeport.For(d.t), peer: freeport.For(d.t), api: freeport.For(d.t), admin: freeport.For(d.t),
		config: original.config + ".twin", log: original.log + ".twin"}
	d.f.hosts[original.id-1] = twin
	require.NoError(d.t, os.WriteFile(twin.config, []byte(d.f.yaml(twin)), 0o600))
	twin.restart()
	d.use(d.f)
	d.at(twin)
	d.f.awaitTwoCopies("rb-18")
	l.goesOn()

	d.say("the original of host %d thaws", original.id)
	require.Equal(d.t, exitRefused, original.endedBy(original.resume), tail(original.log, 15))
	require.Empty(d.t, original.panicked())
	d.say("the original has ended: %s", tail(original.log, 1))
	d.do("look")
	d.do("over")
	l.finish()
}

// damageLog changes a byte in the first record of a stopped host's log.
func damageLog(t *testing.T, h *host) {
	t.Helper()
	segments, err := filepath.Glob(filepath.Join(h.dir, "wal", "*.seg"))
	require.NoError(t, err)
	content, err := os.ReadFile(segments[0])
	require.NoError(t, err)
	content[4096+32+4] ^= 1
	require.NoError(t, os.WriteFile(segments[0], content, 0o600))
}

// drillDamagedLog is RB-19: the logs of the leader's host and then of the witness have a changed byte.
func drillDamagedLog(d *drilling) {
	d.use(newFleet(d.t, 2, 1))
	l := d.load("rb-19", nil)
	for _, h := range []*host{d.f.leaderHost("rb-19"), d.f.witness()} {
		d.at(h)
		h.kill()
		damageLog(d.t, h)
		h.restart()
		require.Contains(d.t, d.do("look"), "log-lost")
		d.do("over")
	}
	d.survivesLeader(l)
	l.finish()
}

// drillOnlyLogDamaged is RB-19 on a single server.
func drillOnlyLogDamaged(d *drilling) {
	f := layFleet(d.t, 1, 0)
	h := f.hosts[0]
	f.prepend(h, "single: true\n")
	h.restart()
	d.use(f)
	d.at(h)
	f.command(h, "queue", "create", "rb-19")
	f.command(h, "group", "create", "rb-19", "workers")
	f.command(h, "send", "rb-19", "the only copy")
	d.set("QUEUE", "rb-19")
	d.set("ASIDE", filepath.Join(d.t.TempDir(), "aside"))
	d.set("BACKUP", filepath.Join(d.t.TempDir(), "recovered"))
	h.stop()
	damageLog(d.t, h)
	d.refusedStart(h)
	printed := d.do("plan")
	require.Contains(d.t, printed, "the Raft log is gone")
	d.set("NUMBER", regexp.MustCompile(`--accept (\d+)`).FindStringSubmatch(printed)[1])
	d.do("take")
	d.do("single")
	d.do("over")
	require.Contains(d.t, f.command(h, "receive", "rb-19", "--group", "workers", "--ack"), "the only copy")
}
