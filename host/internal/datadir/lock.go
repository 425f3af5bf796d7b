package datadir

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// Lock is this process's exclusive right to a data directory.
type Lock struct{ f *os.File }

// LockDir takes the lock of a data directory, which it creates if absent. A second holder, in this process or
// another, is refused at once. The lock ends with the process.
func LockDir(dir string) (*Lock, error) {
	if err := MakeDirectory(dir); err != nil {
		return nil, fmt.Errorf("create the data directory: %w", err)
	}
	if err := makePrivate(dir); err != nil {
		return nil, fmt.Errorf("make the data directory private: %w", err)
	}
	path := filepath.Join(dir, LockFile)
	f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE|unix.O_NOFOLLOW, 0o600)
	if err != nil {
		return nil, fmt.Errorf("lock the data directory: %w", err)
	}
	// flock, unlike fcntl's locks, belongs to the open file: it excludes this process too.
	if err := unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB); err != nil {
		holder := readHolder(f)
		f.Close()
		if errors.Is(err, unix.EWOULDBLOCK) {
			return nil, fmt.Errorf("data directory %s is in use by %s: stop that host, or use another "+
				"data directory", dir, holder)
		}
		return nil, fmt.Errorf("lock %s: %w", path, err)
	}
	l := &Lock{f: f}
	if err := l.writeHolder(); err != nil && !SaysDiskFull(err) { // the lock holds without the process id
		return nil, errors.Join(fmt.Errorf("lock %s: %w", path, err), l.Release())
	}
	return l, nil
}

// writeHolder leaves the process id for the error of a second holder.
func (l *Lock) writeHolder() error {
	if err := l.f.Truncate(0); err != nil {
		return err
	}
	_, err := l.f.WriteAt([]byte(strconv.Itoa(os.Getpid())+"\n"), 0)
	return err
}

func readHolder(f *os.File) string {
	b := make([]byte, 32)
	n, _ := f.ReadAt(b, 0)
	pid := strings.TrimSpace(string(b[:n]))
	if pid == "" {
		return "another process"
	}
	if pid == strconv.Itoa(os.Getpid()) {
		return "another host of this process"
	}
	return "process " + pid
}

// Release ends the lock.
func (l *Lock) Release() error { return l.f.Close() }
