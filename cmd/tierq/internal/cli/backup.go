package cli

import (
	"errors"
	"fmt"
	"io/fs"
	"time"

	"github.com/tierq/tierq/node/backup"
)

// namedPartitions is how many partitions a reporter names for sure.
const namedPartitions = 100

// BackupProgress prints, on stderr, what a backup or restore does, at most once a second, and a partition's beginning and end.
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

// BackupError tells a wrong path, which the user can mend, from a damaged backup.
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
