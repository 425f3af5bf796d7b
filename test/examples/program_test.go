//go:build linux && examples

package examples

import (
	"bytes"
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/test/internal/rig"
)

// program is a producer or a worker that ends with its test.
type program struct {
	t *testing.T
	*rig.Process
	logFile string
}

// startProgram gives a program the addresses of all hosts. A failed test shows what the program has complained of.
func startProgram(t *testing.T, f *rig.Fleet, cmd *exec.Cmd, out *transcript, env ...string) program {
	log, err := os.CreateTemp(f.Dir, "program-*.log")
	require.NoError(t, err)
	cmd.Env = append(append(os.Environ(), "TIERQ_ADDR="+strings.Join(f.Addrs(), ",")), env...)
	cmd.Stdout, cmd.Stderr = out.writer(), log
	p, err := rig.Start(cmd)
	require.NoError(t, err)
	t.Cleanup(func() {
		p.Kill()
		if _ = log.Close(); t.Failed() {
			t.Logf("%v:\n%s", cmd.Args, rig.Tail(log.Name(), 20))
		}
	})
	return program{t, p, log.Name()}
}

// log returns what the program has written to stderr so far.
func (p program) log() string {
	text, err := os.ReadFile(p.logFile)
	require.NoError(p.t, err)
	return string(text)
}

func (p program) awaitSuccess() {
	p.t.Helper()
	state, err := p.WaitWithin(exampleWithin)
	require.NoError(p.t, err)
	require.True(p.t, state.Success(), state.String())
}

func (p program) stop() {
	p.t.Helper()
	require.NoError(p.t, p.Signal(syscall.SIGTERM))
	p.awaitSuccess()
}

// transcript counts the lines "EVENT JOB" of some programs.
type transcript struct {
	mu     sync.Mutex
	counts map[string]map[string]int
}

func (s *transcript) add(event, job string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.counts == nil {
		s.counts = map[string]map[string]int{}
	}
	if s.counts[event] == nil {
		s.counts[event] = map[string]int{}
	}
	s.counts[event][job]++
}

// of returns how often each job has had an event.
func (s *transcript) of(event string) map[string]int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return maps.Clone(s.counts[event])
}

func (s *transcript) await(t *testing.T, event string, jobs int) {
	t.Helper()
	rig.Eventually(t, exampleWithin, fmt.Sprint(jobs, " jobs are ", event), func() error {
		if n := len(s.of(event)); n < jobs {
			return fmt.Errorf("%d are", n)
		}
		return nil
	})
}

// writer takes the output of one program.
func (s *transcript) writer() io.Writer { return &lineWriter{to: s} }

type lineWriter struct {
	to      *transcript
	pending bytes.Buffer
}

func (w *lineWriter) Write(p []byte) (int, error) {
	for w.pending.Write(p); bytes.ContainsRune(w.pending.Bytes(), '\n'); {
		line, _ := w.pending.ReadString('\n')
		event, job, _ := strings.Cut(strings.TrimSpace(line), " ")
		w.to.add(event, job)
	}
	return len(p), nil
}
