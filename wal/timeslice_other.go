//go:build !linux

package wal

// waitPromptly runs wait: only Linux has short time slices.
func waitPromptly(_ file, wait func() error) error { return wait() }
