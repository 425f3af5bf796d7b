package datadir

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"syscall"

	"go.uber.org/zap"

	"github.com/tierq/tierq/host/event"
)

// The runtime has one crash output for the process. The newest open host has that output.
var (
	crashMu    sync.Mutex
	crashFiles []*os.File // of the open hosts, oldest first
)

// CrashFile receives the runtime's output if the process panics, so that the next start knows of the panic.
type CrashFile struct {
	// DiskFailed says that the last process has panicked over an I/O error or a full disk.
	DiskFailed bool

	f   *os.File
	log *zap.Logger
}

// OpenCrashFile makes the directory's crash file the crash output of this process. panicked says whether the last
// process of this host ended by a panic; its output is then kept.
func OpenCrashFile(dir string, log *zap.Logger) (c *CrashFile, panicked bool, err error) {
	path := filepath.Join(dir, crashFile)
	info, err := os.Stat(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, false, fmt.Errorf("look for the last crash: %w", err)
	}
	diskFailed := false
	if panicked = err == nil && info.Size() > 0; panicked {
		text, err := os.ReadFile(path)
		if err != nil {
			return nil, true, fmt.Errorf("read the last crash: %w", err)
		}
		reason, _, _ := strings.Cut(string(text), "\ngoroutine ")
		diskFailed = SaysDiskFull(reason) || strings.Contains(reason, syscall.EIO.Error())
		last := filepath.Join(dir, lastCrashFile)
		if err := os.Rename(path, last); err != nil {
			return nil, true, fmt.Errorf("keep the last crash: %w", err)
		}
		log.Error("the last process of this host ended by a panic", event.Is("crashed"), zap.String("file", last))
	}
	f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE|os.O_TRUNC|syscall.O_NOFOLLOW, 0o600)
	if err != nil {
		return nil, panicked, fmt.Errorf("open the crash file: %w", err)
	}
	crashMu.Lock()
	defer crashMu.Unlock()
	if err := debug.SetCrashOutput(f, debug.CrashOptions{}); err != nil {
		return nil, panicked, errors.Join(fmt.Errorf("open the crash file: %w", err), f.Close())
	}
	crashFiles = append(crashFiles, f)
	return &CrashFile{diskFailed, f, log}, panicked, nil
}

// Close passes the crash output on to the newest host that stays open.
func (c *CrashFile) Close() {
	crashMu.Lock()
	defer crashMu.Unlock()
	crashFiles = slices.DeleteFunc(crashFiles, func(f *os.File) bool { return f == c.f })
	var newest *os.File
	if len(crashFiles) > 0 {
		newest = crashFiles[len(crashFiles)-1]
	}
	if err := debug.SetCrashOutput(newest, debug.CrashOptions{}); err != nil {
		c.log.Warn("the crash file is not released", zap.Error(err))
	}
	if err := c.f.Close(); err != nil {
		c.log.Warn("the crash file is not closed", zap.Error(err))
	}
}
