//go:build !linux

package store

import "github.com/cockroachdb/pebble/v2/vfs"

// Only Linux reads past the operating system's cache.

func bypassCache(vfs.File) (direct bool) { return false }

func dropCache(vfs.File) {}
