//go:build !linux

package work

import "syscall"

// processAttributes gives a job a session, and so a process group that a terminal's Ctrl-C does not reach.
func processAttributes() *syscall.SysProcAttr { return &syscall.SysProcAttr{Setsid: true} }
