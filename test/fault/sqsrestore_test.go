//go:build linux

package fault

import (
	"maps"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// settings returns the attributes and tags of all queues, without the counts of messages.
func (u sqsUser) settings() map[string]map[string]string {
	all := map[string]map[string]string{}
	for _, q := range u.queues() {
		var answer struct{ Tags map[string]string }
		u.do("ListQueueTags", object{"QueueUrl": q.name}, &answer)
		all[q.name], all["tags of "+q.name] = q.attributes("All"), answer.Tags
		maps.DeleteFunc(all[q.name], func(name, _ string) bool { return strings.HasPrefix(name, "Approximate") })
	}
	return all
}

// requireSettings asks several times, so that all hosts answer.
func (u sqsUser) requireSettings(want map[string]map[string]string) {
	u.t.Helper()
	for range u.hosts {
		require.Equal(u.t, want, u.settings())
	}
}

func TestSQSKillAndRestore(t *testing.T) {
	needsProcesses(t)
	t.Parallel()
	u := newSQSUser(newFleet(t, 3, 0))
	dead := u.create("work-dead", nil) // A restore in the order of names meets the source queue first.
	work := u.create("work", object{"MessageRetentionPeriod": "7200", "MaximumMessageSize": "2048"})
	fifo := u.create("line.fifo", object{
		"FifoQueue": "true", "ContentBasedDeduplication": "true", "DeduplicationScope": "messageGroup",
	})
	u.do("SetQueueAttributes", object{"QueueUrl": work.name, "Attributes": object{
		"VisibilityTimeout": "77", "RedrivePolicy": dead.redrivePolicy(1),
	}}, nil)
	u.do("TagQueue", object{"QueueUrl": work.name, "Tags": object{"team": "billing", "old": "x"}}, nil)
	u.do("UntagQueue", object{"QueueUrl": work.name, "TagKeys": []string{"old"}}, nil)
	work.stock(sqsEntry{Body: "poison"})
	first := sqsEntry{Body: "first", Group: "g"}
	_, err := fifo.send(first, sqsEntry{Body: "second", Group: "g"})
	require.NoError(t, err)
	want := u.settings()
	require.Len(t, want, 6)
	require.Equal(t, "77", want["work"]["VisibilityTimeout"])
	require.Equal(t, map[string]string{"team": "billing"}, want["tags of work"])

	u.killAndStart(u.hosts)
	u.requireSettings(want)
	backup := filepath.Join(t.TempDir(), "backup")
	u.command("snapshot", "save", "--all", backup)
	for _, h := range u.hosts {
		h.kill()
	}

	u = newSQSUser(newFleet(t, 3, 0))
	dead.sqsUser, work.sqsUser, fifo.sqsUser = u, u, u
	u.command("snapshot", "restore", backup)
	u.requireSettings(want)
	_, err = fifo.send(first, sqsEntry{Body: "third", Group: "g"})
	require.NoError(t, err)
	last := ""
	for _, body := range []string{"first", "second", "third"} {
		m := fifo.next()
		require.Equal(t, body, m.Body)
		require.Greater(t, m.Attributes["SequenceNumber"], last)
		last = m.Attributes["SequenceNumber"]
		fifo.delete(m)
	}
	fifo.requireLeft(0, 0)

	var id string
	eventually(t, readyWithin, "the RedrivePolicy moves the message", func() error {
		for _, m := range work.receive(1) {
			require.Equal(t, 1, m.receiveCount())
			id = m.MessageID
			work.hide(m, 0)
		}
		if dead.awaitStored(0) == 0 {
			return errNotYet
		}
		return nil
	})
	letter := dead.next()
	require.Equal(t, []string{id, "poison"}, []string{letter.MessageID, letter.Body})
	work.requireLeft(0, 0)
}

// command runs the command line against the fleet.
func (u sqsUser) command(args ...string) {
	u.t.Helper()
	r := cli(u.t, cliTime, nil, append(args, "--addr", strings.Join(u.addrs(), ","))...)
	require.Zero(u.t, r.exit, r.stderr)
}
