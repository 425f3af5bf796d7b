//go:build linux && integration

package fault

import (
	"errors"
	"fmt"
	"maps"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/node/backup"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/test/internal/rig"
)

// A large Ack of delayed messages deletes nothing itself. A backup and a replica that was down meet such messages.
func TestFaultLargeAcksOfDelaysWithABackupAndAKill(t *testing.T) {
	rig.NeedsProcesses(t)
	t.Parallel()
	const queue, restored, messages = "delays", "restored", 10_000
	random, f := rig.NewRand(t), rig.NewTenantFleet(t, 2, 1)
	c, ctx, dir := f.Client(client.Options{}), t.Context(), t.TempDir()
	require.NoError(t, c.EnsureQueue(ctx, queue, client.QueueSpec{Partitions: 2}))
	f.CreateGroup(c, &tierqv1.CreateGroupRequest{Queue: queue, Name: "g"})
	batch := make([]client.Message, messages)
	for i := range batch {
		batch[i] = client.Message{Key: fmt.Append(nil, i), Body: fmt.Append(nil, i),
			Delay: time.Second + time.Duration(random.IntN(100))*time.Millisecond}
	}
	_, err := c.Publish(ctx, queue, batch...)
	require.NoError(t, err)

	// ackUntil acks messages until seen has so many. It receives at least once.
	ackUntil := func(queue string, seen map[int]bool, total int) {
		rig.Eventually(t, 2*time.Minute, "the messages of "+queue+" are acked", func() error {
			got, err := c.Receive(ctx, queue, "g", client.ReceiveOptions{Max: 500, Lease: 5 * time.Second})
			if len(got) > 0 {
				receipts := make([]string, len(got))
				for i, d := range got {
					receipts[i] = d.Receipt
				}
				var results []client.Settled
				results, err = c.Ack(ctx, queue, "g", receipts...) // A change of home voids receipts.
				for i, r := range results {
					if n, _ := strconv.Atoi(string(got[i].Body)); r.Err == nil {
						seen[n] = true
					}
				}
			}
			if len(seen) < total {
				return errors.Join(fmt.Errorf("%d of %d", len(seen), total), err)
			}
			return nil
		})
	}
	acked, saved := map[int]bool{}, make(chan error, 1)
	ackUntil(queue, acked, messages/4)
	before := maps.Clone(acked)
	go func() { _, err := backup.Save(ctx, c, []string{queue}, dir, nil); saved <- err }()
	ackUntil(queue, acked, messages/2)
	require.NoError(t, <-saved)
	after := maps.Clone(acked)

	f.Host(1).Kill()
	ackUntil(queue, acked, messages)
	f.Host(1).Restart()

	_, err = backup.Restore(ctx, c, dir, backup.RestoreOptions{As: restored})
	require.NoError(t, err)
	again := map[int]bool{}
	rig.Eventually(t, time.Minute, "the restored queue is empty", func() error {
		ackUntil(restored, again, 0)
		if n := f.Stored(restored); n > 0 {
			return fmt.Errorf("it has %d messages", n)
		}
		return nil
	})
	rig.Eventually(t, time.Minute, "the acked messages are deleted", func() error {
		if n := f.Stored(queue); n > 0 {
			return fmt.Errorf("%d are left", n)
		}
		return nil
	})
	f.AwaitConverged(queue)
	f.AwaitConverged(restored)
	for n := range messages {
		require.True(t, again[n] || after[n], "message %d was not acked when the backup ended", n)
		require.False(t, again[n] && before[n], "message %d was acked before the backup", n)
	}
}
