//go:build !linux

package bench

import "os"

// syncData flushes f to disk in the same way as the Raft log. On macOS, File.Sync uses F_FULLFSYNC.
func syncData(f *os.File) error { return f.Sync() }
