//go:build linux

package rig

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/stretchr/testify/require"
)

// Host is one host of a fleet, whether its process runs or not.
type Host struct {
	Place
	Fleet   *Fleet
	Within  []string // a command that runs the process somewhere else
	Program string   // the program of the next start; empty: the one under test
	Flags   []string // the flags in place of --config
	Gone    bool     // the host has left the fleet

	mu      sync.Mutex
	process *Process      // nil once the test has ended the process
	judged  chan struct{} // closed when the process has ended, and an unwanted end has been reported
	wanted  bool          // the test wants the process to end
	frozen  bool
	started int
	calls   *Stubs // of an API without TLS, once there was a call
}

// Configure puts lines at the beginning of h's file.
func (h *Host) Configure(lines string) {
	h.Fleet.T.Helper()
	raw, err := os.ReadFile(h.Config)
	require.NoError(h.Fleet.T, err)
	require.NoError(h.Fleet.T, os.WriteFile(h.Config, append([]byte(lines), raw...), 0o600))
}

// Start starts the host's process. An end that the test did not ask for fails the test.
func (h *Host) Start() {
	t := h.Fleet.T
	t.Helper()
	out, err := os.OpenFile(h.Log, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	require.NoError(t, err)
	defer func() { _ = out.Close() }()
	flags := h.Flags
	if flags == nil {
		flags = []string{"--config", h.Config}
	}
	args := slices.Concat(h.Within, []string{h.Binary(), h.Verb()}, flags)
	cmd := exec.Command(args[0], args[1:]...)
	cmd.Dir, cmd.Stdout, cmd.Stderr = h.Fleet.Dir, out, out
	h.mu.Lock()
	defer h.mu.Unlock()
	h.started++
	_, _ = fmt.Fprintf(out, "--- start %d of host %d\n", h.started, h.ID)
	process, err := Start(cmd)
	require.NoError(t, err)
	judged := make(chan struct{})
	h.process, h.judged, h.wanted, h.frozen = process, judged, false, false
	go func() {
		defer close(judged)
		state := process.Wait()
		h.mu.Lock()
		defer h.mu.Unlock()
		if !h.wanted {
			t.Errorf("host %d ended by itself: %v; the end of its log:\n%s", h.ID, state, Tail(h.Log, 15))
		}
	}()
}

// Binary returns the program that the host runs at its next start.
func (h *Host) Binary() string {
	h.Fleet.T.Helper()
	if h.Program != "" {
		return h.Program
	}
	return Program(h.Fleet.T)
}

// end lets how end the process, and returns the process's state. The state is nil if the host has no process.
func (h *Host) end(how func(*Process)) *os.ProcessState {
	h.Fleet.T.Helper()
	h.mu.Lock()
	process, judged := h.process, h.judged
	h.wanted = true
	h.mu.Unlock()
	if process == nil {
		return nil
	}
	how(process)
	<-judged
	h.mu.Lock()
	defer h.mu.Unlock()
	h.process = nil
	return process.Wait()
}

// Kill is kill -9. It returns when the process is gone, and does nothing to a host that does not run.
func (h *Host) Kill() { h.end((*Process).Kill) }

// Stop sends SIGTERM and waits. The process must end by itself with status 0.
func (h *Host) Stop() {
	t := h.Fleet.T
	t.Helper()
	state := h.end(func(p *Process) {
		_ = p.Signal(syscall.SIGTERM)
		if _, err := p.WaitWithin(StopWithin); err != nil {
			t.Errorf("host %d did not stop within %v of SIGTERM", h.ID, StopWithin)
			p.Kill()
		}
	})
	if state != nil && !state.Success() {
		t.Errorf("host %d stopped with %v", h.ID, state)
	}
}

// EndedBy calls do, which must make the process end, and returns the process's exit status.
func (h *Host) EndedBy(do func()) int {
	t := h.Fleet.T
	t.Helper()
	state := h.end(func(p *Process) {
		do()
		_, err := p.WaitWithin(StopWithin)
		require.NoError(t, err, "host %d", h.ID)
	})
	require.NotNil(t, state, "host %d does not run", h.ID)
	return state.ExitCode()
}

// Pause freezes the process with SIGSTOP.
func (h *Host) Pause() { h.Signal(syscall.SIGSTOP) }

// Resume lets a frozen process go on.
func (h *Host) Resume() { h.Signal(syscall.SIGCONT) }

// Signal sends a signal to the process, which must run.
func (h *Host) Signal(s syscall.Signal) {
	t := h.Fleet.T
	t.Helper()
	h.mu.Lock()
	defer h.mu.Unlock()
	require.NotNil(t, h.process, "host %d does not run", h.ID)
	require.NoError(t, h.process.Signal(s))
	h.frozen = s == syscall.SIGSTOP
}

// Running reports whether the host has been started, and has been neither ended nor frozen since.
func (h *Host) Running() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.process != nil && !h.frozen
}

// PID returns the process's id, or 0 if the host has no process.
func (h *Host) PID() int {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.process == nil {
		return 0
	}
	return h.process.PID()
}

// Restart starts h again after a kill and waits until it is ready.
func (h *Host) Restart() {
	h.Fleet.T.Helper()
	h.Start()
	h.AwaitReady()
}

// AwaitReady waits until the host is ready.
func (h *Host) AwaitReady() {
	h.Fleet.T.Helper()
	began := time.Now()
	Eventually(h.Fleet.T, ReadyWithin, fmt.Sprintf("host %d is ready", h.ID), h.Ready)
	h.Fleet.T.Logf("host %d ready after %v", h.ID, time.Since(began).Round(time.Millisecond))
}

// Ready returns nil if the admin listener says that the host is ready.
func (h *Host) Ready() error {
	h.mu.Lock()
	judged := h.judged
	h.mu.Unlock()
	select {
	case <-judged:
		return errors.New("the process has ended")
	default:
	}
	_, err := h.Get("/readyz")
	return err
}

// Get reads a page of the admin listener.
func (h *Host) Get(path string) ([]byte, error) {
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+h.Admin+path, nil)
	if err != nil {
		return nil, err
	}
	res, err := http.DefaultClient.Do(req)
	if err != nil {
		return nil, err
	}
	defer func() { _ = res.Body.Close() }()
	body, err := io.ReadAll(res.Body)
	if err != nil {
		return nil, err
	}
	if res.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("%s: %s", res.Status, strings.TrimSpace(string(body)))
	}
	return body, nil
}
