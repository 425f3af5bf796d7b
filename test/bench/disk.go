package main

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// fdatasyncP50 appends 4 KiB and syncs it, 500 times.
func fdatasyncP50(dir string) (time.Duration, error) {
	f, err := os.Create(filepath.Join(dir, "sync"))
	if err != nil {
		return 0, err
	}
	defer f.Close()
	block := make([]byte, 4096)
	took := make([]time.Duration, 0, 500)
	for range cap(took) {
		began := time.Now()
		if _, err := f.Write(block); err != nil {
			return 0, err
		}
		if err := unix.Fdatasync(int(f.Fd())); err != nil {
			return 0, err
		}
		took = append(took, time.Since(began))
	}
	slices.Sort(took)
	return took[len(took)/2], nil
}

// eachFile calls f with the servers' regular files. A running server may remove a file meanwhile, which is skipped.
func (s *servers) eachFile(f func(path string)) {
	_ = filepath.WalkDir(s.dir, func(path string, d fs.DirEntry, err error) error {
		if err == nil && d.Type().IsRegular() {
			f(path)
		}
		return nil
	})
}

// evict takes the servers' files out of the page cache, so that a backlog is read from the disk.
func (s *servers) evict() {
	s.eachFile(func(path string) {
		if f, err := os.Open(path); err == nil {
			_ = unix.Fdatasync(int(f.Fd()))
			_ = unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED)
			_ = f.Close()
		}
	})
}

// diskBytes is the space that the files of all servers take.
func (s *servers) diskBytes() (bytes int64) {
	s.eachFile(func(path string) {
		if info := new(unix.Stat_t); unix.Stat(path, info) == nil {
			bytes += info.Blocks * 512
		}
	})
	return bytes
}

// deviceWrittenBytes returns how much has been written to the block device of a directory, or 0 if that is not known.
// A process's own count would be far too high, because Linux charges it a whole huge page for each small write.
func deviceWrittenBytes(dir string) float64 {
	const sectorsWritten, sectorBytes = 6, 512 // The field and its unit are part of Linux's ABI.
	var info unix.Stat_t
	if unix.Stat(dir, &info) != nil {
		return 0
	}
	stat, _ := os.ReadFile(fmt.Sprintf("/sys/dev/block/%d:%d/stat", unix.Major(info.Dev), unix.Minor(info.Dev)))
	fields := strings.Fields(string(stat))
	if len(fields) <= sectorsWritten {
		return 0
	}
	sectors, _ := strconv.ParseFloat(fields[sectorsWritten], 64)
	return sectors * sectorBytes
}
