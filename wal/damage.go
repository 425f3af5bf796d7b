package wal

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"
)

// asidePrefix begins the name of a folder in a log's directory that holds the segments of a damaged log. The time of
// the move follows, in unix nanoseconds.
const asidePrefix = "damaged-"

func (l *Log) tellDamage(err error) {
	if l.o.OnDamage != nil && errors.Is(err, ErrCorrupt) {
		l.o.OnDamage(err)
	}
}

// Exists says whether dir holds a segment.
func Exists(dir string) (bool, error) {
	segments, _, err := filesIn(dir)
	return len(segments) > 0, err
}

// filesIn lists the names of the segments and spares in dir, which need not exist.
func filesIn(dir string) (segments, spares []string, err error) {
	entries, err := os.ReadDir(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, nil, fmt.Errorf("wal: %w", err)
	}
	for _, e := range entries {
		if _, ok := parseSegmentName(e.Name()); ok {
			segments = append(segments, e.Name())
		} else if strings.HasSuffix(e.Name(), spareSuffix) {
			spares = append(spares, e.Name())
		}
	}
	return segments, spares, nil
}

// SetAside empties the closed log in dir, durably, and returns the folder that has its segments now; "" if there were
// none. The folder lies inside dir, which may be a link or a mount point. A crash may leave some segments behind, so
// the caller must first give up every replica of the log.
func SetAside(dir string, now time.Time) (aside string, err error) {
	segments, spares, err := filesIn(dir)
	if err != nil || len(segments)+len(spares) == 0 {
		return "", err
	}
	var errs []error
	for _, name := range spares {
		errs = append(errs, os.Remove(filepath.Join(dir, name)))
	}
	if len(segments) > 0 {
		aside = filepath.Join(dir, asidePrefix+strconv.FormatInt(now.UnixNano(), 10))
		errs = append(errs, os.Mkdir(aside, 0o700))
		for _, name := range segments {
			errs = append(errs, os.Rename(filepath.Join(dir, name), filepath.Join(aside, name)))
		}
		errs = append(errs, osFS{}.SyncDir(aside))
	}
	if err := errors.Join(append(errs, osFS{}.SyncDir(dir))...); err != nil {
		return "", fmt.Errorf("wal: set the log aside: %w", err)
	}
	return aside, nil
}

// Asides returns the folders that SetAside has made in dir, and when.
func Asides(dir string) (map[string]time.Time, error) {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, fmt.Errorf("wal: %w", err)
	}
	found := make(map[string]time.Time)
	for _, e := range entries {
		digits, ok := strings.CutPrefix(e.Name(), asidePrefix)
		if nanos, err := strconv.ParseInt(digits, 10, 64); ok && err == nil && e.IsDir() {
			found[filepath.Join(dir, e.Name())] = time.Unix(0, nanos)
		}
	}
	return found, nil
}
