package backup

import (
	"context"
	"crypto/sha256"
	"fmt"
	"maps"
	"slices"
	"strings"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/code"
)

const (
	// addedLabel lists the saved queues whose messages a queue has got, oldest first and separated by blanks.
	addedLabel = "tierq.restored"
	// maxRecords keeps the label within the bytes that count towards no quota.
	maxRecords = 50
)

// recordOf names a saved queue in addedLabel.
func recordOf(r *tierqv1.Restore, q *Queue) string {
	sum := sha256.Sum256(fmt.Appendf(nil, "%016x/%s", r.BackupId, q.Name))
	return fmt.Sprintf("%x", sum[:8])
}

func isRecorded(q *tierqv1.Queue, record string) bool {
	return slices.Contains(strings.Fields(q.GetLabels()[addedLabel]), record)
}

// addRecord tries again if somebody else changes the labels meanwhile.
func addRecord(ctx context.Context, to liveTarget, name, record string) error {
	for {
		q, err := to.DescribeQueue(ctx, name)
		if err != nil || isRecorded(q, record) {
			return err
		}
		records := append(strings.Fields(q.Labels[addedLabel]), record)
		labels := map[string]string{}
		maps.Copy(labels, q.Labels)
		labels[addedLabel] = strings.Join(records[max(len(records)-maxRecords, 0):], " ")
		if _, err = to.SetLabels(ctx, name, labels, q.LabelsVersion); !code.Is(err, code.MutationFenced) {
			return err
		}
	}
}
