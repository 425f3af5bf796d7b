//go:build !linux

package wal

// syncPromptly is f.Sync: only Linux lets a thread ask for a short time slice.
func syncPromptly(f file) error { return f.Sync() }
