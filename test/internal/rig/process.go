//go:build linux

package rig

import (
	"fmt"
	"os"
	"os/exec"
	"syscall"
	"time"
)

// Process is a program that has been started. Its methods are safe for concurrent use.
type Process struct {
	cmd   *exec.Cmd
	ended chan struct{}
}

// Start starts cmd. The kernel kills the process when this program ends, so a killed test leaves no process behind.
func Start(cmd *exec.Cmd) (*Process, error) {
	if cmd.SysProcAttr == nil {
		cmd.SysProcAttr = &syscall.SysProcAttr{}
	}
	cmd.SysProcAttr.Pdeathsig = syscall.SIGKILL
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	return Adopt(cmd), nil
}

// Adopt takes over a command that the caller has started. The caller must not wait for the command.
func Adopt(cmd *exec.Cmd) *Process {
	p := &Process{cmd: cmd, ended: make(chan struct{})}
	go func() {
		defer close(p.ended)
		_ = cmd.Wait() // The state tells how the process has ended.
	}()
	return p
}

// PID returns the process's id.
func (p *Process) PID() int { return p.cmd.Process.Pid }

// Signal sends a signal. It returns an error if the process has ended.
func (p *Process) Signal(s syscall.Signal) error { return p.cmd.Process.Signal(s) }

// Wait returns the process's state once the process has ended.
func (p *Process) Wait() *os.ProcessState {
	<-p.ended
	return p.cmd.ProcessState
}

// WaitWithin is like Wait, but returns an error if the process still runs after the given time.
func (p *Process) WaitWithin(within time.Duration) (*os.ProcessState, error) {
	select {
	case <-p.ended:
		return p.cmd.ProcessState, nil
	case <-time.After(within):
		return nil, fmt.Errorf("process %d has not ended within %v", p.PID(), within)
	}
}

// Kill sends SIGKILL, and returns when the process has ended.
func (p *Process) Kill() {
	_ = p.Signal(syscall.SIGKILL) // The process may have ended already.
	p.Wait()
}
