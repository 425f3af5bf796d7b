//go:build !linux

package bench

import "os"

// syncData makes f durable, as the log does: by F_FULLFSYNC on macOS.
func syncData(f *os.File) error { return f.Sync() }
