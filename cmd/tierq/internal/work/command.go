package work

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/tierq/tierq/queue/client"
)

const (
	exitReject = 65 // EX_DATAERR of sysexits.h
	exitHold   = 75 // EX_TEMPFAIL
	// A shell exits with these if it cannot run, or cannot find, a program.
	exitNotExecutable, exitNotFound = 126, 127

	// killGrace is the time from SIGTERM, or from the command's exit, to the SIGKILL of its process group.
	killGrace = 2 * time.Second
)

// Command is a Target that starts a process for each job.
type Command struct {
	// Args are the program and its arguments.
	Args []string
	// HoldFor is the delay after exit status 75.
	HoldFor time.Duration
	// Stdout and Stderr get the output of all jobs, and must be safe for concurrent use.
	Stdout, Stderr io.Writer
}

// Check returns an error if the program does not exist or is not executable.
func (c *Command) Check() error {
	if _, err := exec.LookPath(c.Args[0]); err != nil {
		return cannotStart(err)
	}
	return nil
}

func cannotStart(err error) error {
	return &startError{fmt.Errorf("cannot start the command: %w: check its path, permissions and #! line", err)}
}

func (c *Command) probe(context.Context) error { return nil }

func (c *Command) run(ctx context.Context, d *client.Delivery) error {
	// Linux sends the signal for a parent's death when the thread that has started the child ends.
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	in, err := newStdin(d.Body)
	if err != nil {
		return cannotStart(err)
	}
	defer in.close()
	stderr, interrupted := &tail{w: c.Stderr}, false
	cmd := exec.CommandContext(ctx, c.Args[0], c.Args[1:]...)
	cmd.Stdin, cmd.Stdout, cmd.Stderr = in.r, c.Stdout, stderr
	cmd.Env, cmd.SysProcAttr, cmd.WaitDelay = environment(d), processAttributes(), killGrace
	cmd.Cancel = func() error {
		interrupted = true
		return syscall.Kill(-cmd.Process.Pid, syscall.SIGTERM)
	}
	if err := cmd.Start(); err != nil {
		if errors.Is(err, ctx.Err()) {
			return stderr.failure(context.Cause(ctx).Error())
		}
		return cannotStart(err)
	}
	go in.feed()
	_ = cmd.Wait()                                      // Only the exit status counts, not the state of the pipes.
	_ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) // The group is usually empty.
	switch status := cmd.ProcessState.ExitCode(); {
	case interrupted: // Many programs exit with 0 at SIGTERM, although their work is not done.
		return stderr.failure(context.Cause(ctx).Error())
	case status == 0:
		return nil
	case status == exitHold:
		return &client.Hold{Delay: c.HoldFor, Scope: holdScope(d)}
	case status == exitReject:
		f := stderr.failure(cmd.ProcessState.String())
		return &rejection{f.Error(), f.detail}
	case status == exitNotExecutable || status == exitNotFound:
		f := stderr.failure(cmd.ProcessState.String())
		f.advice = "check the names and permissions of the programs that the command runs"
		return f
	}
	return stderr.failure(cmd.ProcessState.String())
}

// environment returns the runner's environment without its token, and with the job's facts.
func environment(d *client.Delivery) []string {
	env := slices.DeleteFunc(os.Environ(), func(entry string) bool {
		name, _, _ := strings.Cut(entry, "=")
		return name == "TIERQ_TOKEN" || name == "TIERQ_TOKEN_FILE" || strings.HasPrefix(name, "TIERQ_JOB_")
	})
	for name, value := range factsOf(d) {
		env = append(env, strings.ToUpper(strings.ReplaceAll(name, "-", "_"))+"="+value)
	}
	return env
}

// tail passes output on, and keeps its end.
type tail struct {
	w    io.Writer
	last []byte
}

func (t *tail) Write(p []byte) (int, error) {
	t.last = append(t.last, p...)
	t.last = slices.Delete(t.last, 0, max(len(t.last)-maxDetailBytes, 0))
	_, _ = t.w.Write(p) // A full disk under the log must not fail the job.
	return len(p), nil
}

// failure adds to what as much of the output's end as a reason can hold.
func (t *tail) failure(what string) *failure {
	text, room := oneLine(string(t.last)), max(maxReasonBytes-len(what+": "), 0)
	return &failure{what: what, output: oneLine(text[max(len(text)-room, 0):]), detail: string(t.last)}
}
