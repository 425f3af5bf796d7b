//go:build linux && integration

package sqs

import (
	"maps"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/test/internal/rig"
	"github.com/tierq/tierq/test/internal/sqsuser"
)

// settingsOf returns the attributes and tags of all queues, without the counts of messages.
func settingsOf(u sqsuser.User) map[string]map[string]string {
	all := map[string]map[string]string{}
	for _, q := range u.Queues() {
		var answer struct{ Tags map[string]string }
		u.Do("ListQueueTags", object{"QueueUrl": q.Name}, &answer)
		all[q.Name], all["tags of "+q.Name] = q.Attributes("All"), answer.Tags
		maps.DeleteFunc(all[q.Name], func(name, _ string) bool { return strings.HasPrefix(name, "Approximate") })
	}
	return all
}

// requireSettings asks several times, so that all hosts answer.
func requireSettings(u sqsuser.User, want map[string]map[string]string) {
	u.T.Helper()
	for range u.Hosts {
		require.Equal(u.T, want, settingsOf(u))
	}
}

func TestSQSKillAndRestore(t *testing.T) {
	rig.NeedsProcesses(t)
	t.Parallel()
	u := sqsuser.New(rig.NewFleet(t, 3, 0))
	dead := u.Create("work-dead", nil) // A restore in the order of names meets the source queue first.
	work := u.Create("work", object{"MessageRetentionPeriod": "7200", "MaximumMessageSize": "2048"})
	fifo := u.Create("line.fifo", object{
		"FifoQueue": "true", "ContentBasedDeduplication": "true", "DeduplicationScope": "messageGroup",
	})
	u.Do("SetQueueAttributes", object{"QueueUrl": work.Name, "Attributes": object{
		"VisibilityTimeout": "77", "RedrivePolicy": dead.RedrivePolicy(1),
	}}, nil)
	u.Do("TagQueue", object{"QueueUrl": work.Name, "Tags": object{"team": "billing", "old": "x"}}, nil)
	u.Do("UntagQueue", object{"QueueUrl": work.Name, "TagKeys": []string{"old"}}, nil)
	work.Stock(sqsuser.Entry{Body: "poison"})
	first := sqsuser.Entry{Body: "first", Group: "g"}
	_, err := fifo.Send(first, sqsuser.Entry{Body: "second", Group: "g"})
	require.NoError(t, err)
	want := settingsOf(u)
	require.Len(t, want, 6)
	require.Equal(t, "77", want["work"]["VisibilityTimeout"])
	require.Equal(t, map[string]string{"team": "billing"}, want["tags of work"])

	u.KillAndStart(u.Hosts)
	requireSettings(u, want)
	backup := filepath.Join(t.TempDir(), "backup")
	runCommand(u, "snapshot", "save", "--all", backup)
	for _, h := range u.Hosts {
		h.Kill()
	}

	u = sqsuser.New(rig.NewFleet(t, 3, 0))
	dead.User, work.User, fifo.User = u, u, u
	runCommand(u, "snapshot", "restore", backup)
	requireSettings(u, want)
	_, err = fifo.Send(first, sqsuser.Entry{Body: "third", Group: "g"})
	require.NoError(t, err)
	last := ""
	for _, body := range []string{"first", "second", "third"} {
		m := fifo.Next()
		require.Equal(t, body, m.Body)
		require.Greater(t, m.Attributes["SequenceNumber"], last)
		last = m.Attributes["SequenceNumber"]
		fifo.Delete(m)
	}
	fifo.RequireLeft(0, 0)

	var id string
	rig.Eventually(t, rig.ReadyWithin, "the RedrivePolicy moves the message", func() error {
		for _, m := range work.Receive(1) {
			require.Equal(t, 1, m.ReceiveCount())
			id = m.MessageID
			work.Hide(m, 0)
		}
		if dead.AwaitStored(0) == 0 {
			return rig.ErrNotYet
		}
		return nil
	})
	letter := dead.Next()
	require.Equal(t, []string{id, "poison"}, []string{letter.MessageID, letter.Body})
	work.RequireLeft(0, 0)
}

// runCommand runs the command line against the fleet.
func runCommand(u sqsuser.User, args ...string) {
	u.T.Helper()
	r := rig.CLI(u.T, rig.CLITime, nil, append(args, "--addr", strings.Join(u.Addrs(), ","))...)
	require.Zero(u.T, r.Exit, r.Stderr)
}
