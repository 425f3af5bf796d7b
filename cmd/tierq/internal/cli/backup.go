package cli

import (
	"errors"
	"fmt"
	"io/fs"
	"time"

	"github.com/tierq/tierq/node/backup"
)

// namedPartitions is the number of partitions for which BackupProgress always prints the first and the last line. Later
// partitions get at most one line a second in total.
const namedPartitions = 100

// BackupProgress returns a callback that prints the progress of a backup or restore on stderr. Each line begins with
// the given verb, such as "saved". The callback prints at most one line a second, plus a line at the start and at the
// end of each of the first namedPartitions partitions.
func (a *App) BackupProgress(verb string) backup.Progress {
	var last time.Time
	key, begun := "", 0
	return func(queue string, partition int, done, total uint64) {
		now, this := time.Now(), fmt.Sprint(queue, "\x00", partition)
		if this != key {
			begun++
		}
		if now.Sub(last) < time.Second && (begun > namedPartitions || this == key && (total == 0 || done < total)) {
			return
		}
		key, last = this, now
		of := ""
		if total > 0 {
			of = fmt.Sprintf(" of %d", total)
		}
		fmt.Fprintf(a.Err, "%s %s partition %d: %d%s bytes\n", verb, queue, partition, done, of)
	}
}

// BackupError classifies an error from reading a backup. A damaged backup becomes a CheckError, and a missing path
// becomes a UsageError, because the user can correct the path. Other errors are returned unchanged.
func BackupError(err error) error {
	switch {
	case err == nil:
		return nil
	case backup.IsCorrupt(err):
		return CheckFailed(err.Error() + ": do not use any part of this backup: take another backup")
	case errors.Is(err, fs.ErrNotExist):
		return Usagef("%v", err)
	}
	return err
}
