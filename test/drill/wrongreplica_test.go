//go:build linux

package drill

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/stretchr/testify/require"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/queue/store"
	"github.com/tierq/tierq/test/internal/rig"
	"github.com/tierq/tierq/test/internal/runbook"
)

// TestFaultWrongReplica runs RB-2 against a changed message whose checksum is right. -v prints the transcripts.
func TestFaultWrongReplica(t *testing.T) {
	rig.NeedsProcesses(t)
	t.Parallel()
	for _, d := range drills {
		if d.kind == forged {
			runDrill(t, nil, d)
		}
	}
}

// drillUndecided has two full replicas that are both sound. The operator gives up the side with the changed body.
func drillUndecided(d *drilling) {
	t := d.t
	d.use(rig.NewFleet(t, 2, 1))
	l := d.keep("orders", 200)
	wrong := d.f.Other(d.f.LeaderHost("orders"))
	d.forge(wrong, "orders", 7, "kept", "FAKE")

	found := d.do("check")
	require.Contains(t, found, "divergent_undecided")
	require.Regexp(t, fmt.Sprintf(` %d +different .*FAKE`, wrong.ID), found)
	require.Regexp(t, fmt.Sprintf(` %d +different .*kept`, d.f.Other(wrong).ID), found)
	require.NotEmpty(t, d.showMetric(wrong, "tierq_divergent_undecided"))
	seen := d.do("look")
	require.Regexp(t, `standing +fail +orders/0 +the replicas differ`, seen)
	require.Contains(t, seen, "disputed")
	d.say("nothing is repaired unasked")
	require.NotContains(t, d.show("tierq host list --moves", 0), "orders")

	d.say("the operator gives up host %d, whose body no producer has sent", wrong.ID)
	d.do("rebuild")
	d.do("over")
	d.show("tierq shard digest $QUEUE --wait", 0)
	for _, h := range d.f.Full() {
		require.Empty(t, d.showMetric(h, "tierq_divergent_undecided"))
	}
	l.consumeAll(d.f)
}

// drillOutvoted has three full replicas under load. The operator only looks.
func drillOutvoted(d *drilling) {
	t := d.t
	d.use(rig.NewFleet(t, 3, 0))
	l := d.load("orders", nil)
	address := l.keepAcked()
	wrong := d.f.Other(d.f.LeaderHost("orders"))
	d.forge(wrong, "orders", address, "drill", "FAKED")
	l.goesOn()
	browse := fmt.Sprintf("tierq browse $QUEUE --from %d --limit 1 --addr %s", address, wrong.API)
	require.Contains(t, d.show(browse, 0), "FAKED", "the host serves its own state until the verdict")

	found := d.do("check")
	require.Regexp(t, fmt.Sprintf(`divergent +\d+ +%d +wrong`, wrong.ID), found)
	require.Regexp(t, fmt.Sprintf(` %d +wrong .*FAKED`, wrong.ID), found)
	require.Contains(t, found, "the fleet heals it")
	d.say("the wrong replica serves nothing after the verdict")
	require.Contains(t, d.show(browse, 0), "drill")
	l.goesOn()

	wrong.AwaitEventCount("catch-up-proven", 0)
	d.show("tierq shard watch $QUEUE --once", 0)
	require.Empty(t, wrong.Events("replica-data-removed"))
	d.say("the fleet has healed the replica in place: it was stopped for %.3f s, and no membership has changed",
		wrong.Events("catch-up-switched")[0]["stopped"])
	d.do("over")
	require.Contains(t, d.show(browse, 0), "drill")
	events := d.show("tierq events --queue $QUEUE", 0)
	for _, event := range []string{"replicas-differ", "replica-quarantined", "replicas-agree"} {
		require.Contains(t, events, event)
	}
	l.finish()
}

// keepAcked returns the address of a message that the workers have acked, and that an idle group keeps stored.
func (l *traffic) keepAcked() uint64 {
	f := l.d.f
	f.CreateGroup(f.Client(client.Options{}), &tierqv1.CreateGroupRequest{Queue: l.queue, Name: "idle"})
	var address uint64
	rig.Eventually(l.d.t, rig.ReadyWithin, "the workers ack a message of the idle group", func() error {
		q, err := f.Describe(l.queue)
		if err != nil {
			return err
		}
		if address == 0 {
			address = q.LastAddress + 1
		}
		g, err := f.Group(l.queue, "workers")
		if err == nil && g.Floor < address {
			err = fmt.Errorf("their floor is %d, below %d", g.Floor, address)
		}
		return err
	})
	return address
}

// forge restarts a host with another text of the same length in one message, and makes the record's checksum fit.
func (d *drilling) forge(h *rig.Host, queue string, address uint64, from, to string) {
	t := d.t
	t.Helper()
	q, err := d.f.Describe(queue)
	require.NoError(t, err)
	d.proveEqual()
	h.Stop()
	s, err := store.Open(filepath.Join(h.Dir, "state"), store.Options{})
	require.NoError(t, err)
	space, err := s.Shard(q.Partitions[0].Shard)
	require.NoError(t, err)
	const kindMessage = 0x02 // queue/FORMAT.md#keys-and-values
	key := binary.BigEndian.AppendUint64([]byte{kindMessage}, address)
	it, err := space.NewIter(key, append(bytes.Clone(key), 0))
	require.NoError(t, err)
	require.True(t, it.First())
	value, err := it.Value()
	require.NoError(t, err)
	require.Contains(t, string(value), from)
	value = bytes.Replace(value[:len(value)-crc32.Size], []byte(from), []byte(to), 1)
	require.NoError(t, it.Close())
	b := space.NewBatch()
	b.Set(key, binary.BigEndian.AppendUint32(value, crc32.Checksum(value, crc32.MakeTable(crc32.Castagnoli))))
	require.NoError(t, space.Commit(b))
	require.NoError(t, s.Close())
	h.Restart()
	d.f.AwaitCaughtUp(h, queue)
	d.at(h)
	d.set("PARTITION", "0")
	d.say("message %d on host %d now says %q for %q, with a right checksum", address, h.ID, to, from)
}

// proveEqual runs a round before the fault. No scheduled round is due afterwards, so none overtakes the drill.
func (d *drilling) proveEqual() {
	d.t.Helper()
	c, err := runbook.ParseCommand("tierq shard check $QUEUE  # exit 0")
	require.NoError(d.t, err)
	d.command(runbook.Block{}, c)
}

// show types a line that is not in the runbook, adds it to the transcript, and returns its stdout.
func (d *drilling) show(line string, exit int) string {
	d.t.Helper()
	r := d.shell(line)
	fmt.Fprintf(&d.text, "$ %s\n%s%s", runbook.Expand(line, d.vars), r.Stdout, r.Stderr)
	require.Equal(d.t, exit, r.Exit, "%s: %s", line, r.Stderr)
	return r.Stdout
}

// showMetric adds a host's series of one metric to the transcript, and returns them.
func (d *drilling) showMetric(h *rig.Host, name string) []string {
	d.t.Helper()
	page, err := h.Get("/metrics")
	require.NoError(d.t, err)
	series := regexp.MustCompile(`(?m)^`+name+`\b.*`).FindAllString(string(page), -1)
	d.say("/metrics of host %d has %d series of %s: %v", h.ID, len(series), name, series)
	return series
}
