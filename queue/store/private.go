package store

import "os"

// MkdirAll makes the store's directory private. Pebble asks for 0755, and its files hold the messages.
func (fs patientFS) MkdirAll(dir string, perm os.FileMode) error {
	return fs.FS.MkdirAll(dir, perm&0o700)
}
