//go:build !linux

package store

import "github.com/cockroachdb/pebble/v2/vfs"

// Only Linux reads past the operating system's cache.

func readDirectly(vfs.File) bool { return false }

func dropCache(vfs.File) {}
