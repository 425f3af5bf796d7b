package fleetdir

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/tierq/tierq/internal/advice"
	"github.com/tierq/tierq/internal/fsync"
)

// The modes of files. Directories are private, so a public file is readable only where it is copied to.
const (
	secret  fs.FileMode = 0o600
	public  fs.FileMode = 0o644
	program fs.FileMode = 0o755
)

type file struct {
	content []byte
	mode    fs.FileMode
}

// files are the contents of a directory, by relative path.
type files map[string]file

// create fills dir, which must be new or empty. It first writes the files elsewhere, and lets check read them there.
func (all files) create(dir string, check func(staged string) error) error {
	// An empty directory may be a mount point, or a shell's working directory, so it is not replaced.
	_, err := os.Stat(dir)
	exists, parent := err == nil, filepath.Dir(dir)
	if exists {
		parent = dir
	}
	if err := os.MkdirAll(parent, 0o700); err != nil {
		return err
	}
	staged, err := os.MkdirTemp(parent, ".tierq-init-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(staged)
	for name, f := range all {
		path := filepath.Join(staged, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
			return err
		}
		if err := f.write(path); err != nil {
			return err
		}
	}
	if err := check(staged); err != nil {
		return err
	}
	if !exists {
		return os.Rename(staged, dir)
	}
	entries, err := os.ReadDir(staged)
	for _, e := range entries {
		err = errors.Join(err, os.Rename(filepath.Join(staged, e.Name()), filepath.Join(dir, e.Name())))
	}
	return err
}

func (f file) write(path string) error {
	out, err := os.OpenFile(path, os.O_CREATE|os.O_EXCL|os.O_WRONLY, f.mode)
	if err != nil {
		return err
	}
	_, err = out.Write(f.content)
	return errors.Join(err, fsync.File(out), out.Close())
}

// replace changes a public file in one step, because a host may read it at any time.
func replace(path string, content []byte) error {
	next := path + ".new"
	_ = os.Remove(next) // left by an interrupted call
	if err := (file{content, public}).write(next); err != nil {
		return err
	}
	return os.Rename(next, path)
}

// shellWord quotes only if it must. `docker run --env-file` would keep the quotes.
func shellWord(word string) string { return advice.Flags{word}.String() }
