package main

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/tierq/tierq/host/freeport"
	"github.com/tierq/tierq/test/internal/rig"
)

// servers are the processes of one running system, and their directory. They live and die together: if one ends, ctx
// ends with the reason, and the others are killed.
type servers struct {
	dir  string
	ctx  context.Context
	fail context.CancelCauseFunc
	// admins are the addresses at which the servers give their metrics and Go's CPU profiles, if they do.
	admins []string
	// config is added to the configuration of TierQ's hosts, and apiConfig to that of the full ones.
	config, apiConfig string

	pids    []int
	running sync.WaitGroup
}

func newServers(ctx context.Context, parent string) (*servers, error) {
	dir, err := os.MkdirTemp(parent, "")
	if err != nil {
		return nil, err
	}
	s := &servers{dir: dir}
	s.ctx, s.fail = context.WithCancelCause(ctx)
	return s, nil
}

// path is the place of a file in the servers' directory.
func (s *servers) path(name string) string { return filepath.Join(s.dir, name) }

// write makes a file that only its owner reads, as Erlang's cookie must be.
func (s *servers) write(name, text string) error {
	if err := os.MkdirAll(filepath.Dir(s.path(name)), 0o755); err != nil {
		return err
	}
	return os.WriteFile(s.path(name), []byte(text), 0o600)
}

// run starts a program in a process group of its own, which ends with this process at the latest. A nil env is this
// process's environment.
func (s *servers) run(name string, env []string, program string, args ...string) error {
	out, err := os.Create(s.path(name + ".out"))
	if err != nil {
		return err
	}
	defer out.Close()
	cmd := exec.CommandContext(s.ctx, program, args...)
	cmd.Env, cmd.Dir, cmd.Stdout, cmd.Stderr = env, s.dir, out, out
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	process, err := rig.Start(cmd)
	if err != nil {
		return err
	}
	s.pids = append(s.pids, process.PID())
	s.running.Go(func() {
		state := process.Wait()
		output, _ := os.ReadFile(out.Name())
		s.fail(fmt.Errorf("%s ended (%v): %q", name, state, lastWords(output)))
	})
	return nil
}

// lastWords picks what most likely says why a program ended: the start of a panic, or else the end of its output.
func lastWords(output []byte) []byte {
	const most = 300
	output = bytes.TrimSpace(output)
	for _, mark := range []string{"panic: ", "fatal error: ", "BOOT FAILED"} {
		if i := bytes.Index(output, []byte(mark)); i >= 0 {
			return output[i:min(i+most, len(output))]
		}
	}
	return output[max(0, len(output)-most):]
}

// close kills the processes, waits for them, and frees their disk.
func (s *servers) close() {
	s.fail(nil)
	s.running.Wait()
	_ = os.RemoveAll(s.dir) // tried again with the run's directory
}

// cpu is the CPU time that the processes have used so far.
func (s *servers) cpu() (time.Duration, error) {
	var sum time.Duration
	for _, pid := range s.pids {
		stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
		if err != nil {
			return 0, err
		}
		used, err := statCPU(string(stat))
		if err != nil {
			return 0, err
		}
		sum += used
	}
	return sum, nil
}

// peakBytes is the largest resident memory that one of the processes has had since the last call.
func (s *servers) peakBytes() (peak float64, err error) {
	for _, pid := range s.pids {
		status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
		if err != nil {
			return 0, err
		}
		peak = max(peak, 1024*sumOf(bytes.ReplaceAll(status, []byte(" kB"), nil), "VmHWM:"))
		if err := os.WriteFile(fmt.Sprintf("/proc/%d/clear_refs", pid), []byte("5"), 0); err != nil {
			return 0, err
		}
	}
	return peak, nil
}

// statCPU adds the user and system time of a process and of its ended children, from a line of /proc/PID/stat.
func statCPU(stat string) (time.Duration, error) {
	const tick = 10 * time.Millisecond // USER_HZ is part of Linux's ABI
	fields := strings.Fields(stat[strings.LastIndexByte(stat, ')')+1:])
	if len(fields) < 15 {
		return 0, fmt.Errorf("no CPU times in %q", stat)
	}
	var sum time.Duration
	for _, f := range fields[11:15] {
		ticks, err := strconv.Atoi(f)
		if err != nil {
			return 0, err
		}
		sum += time.Duration(ticks) * tick
	}
	return sum, nil
}

func freePorts(n int) ([]int, error) {
	var ports []int
	for range n {
		p, err := freeport.Get()
		if err != nil {
			return nil, err
		}
		ports = append(ports, p)
	}
	return ports, nil
}

func loopback(port int) string { return fmt.Sprint("127.0.0.1:", port) }
