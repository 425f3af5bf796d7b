//go:build linux && examples

package examples

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/host/freeport"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/queue/client/jobs"
	"github.com/tierq/tierq/test/internal/rig"
)

var workerKinds = []string{"go", "python", "typescript", "work-command", "work-url"}

// deadLetters is the dead-letter queue of the situations that have one.
const deadLetters = "dead"

// stage is the fleet that all situations share. It has one host, because a home that moves on a busy machine forgets
// leases, which changes the number of runs. TestDrill has the faults of hosts.
type stage struct {
	fleet     *rig.Fleet
	admin     *client.Client
	languages []language
}

func newStage(t *testing.T) *stage {
	s := &stage{languages: install(t), fleet: rig.LayFleet(t, 1, 0)}
	s.fleet.Host(1).Configure("single: true\n")
	s.fleet.StartAll()
	s.admin = s.fleet.Client(client.Options{})
	require.NoError(t, s.admin.EnsureQueue(t.Context(), deadLetters, client.QueueSpec{}))
	return s
}

// scene is one situation with one kind of worker, on a queue of its own.
type scene struct {
	*stage
	t                 *testing.T
	kind, queue, gate string
	target            []string // the last arguments of `tierq work`
	listen            string   // the address of the application behind --url
	application       program
	out               transcript
	jobs              []*track
	// tend is called whenever the scene looks at its jobs.
	tend func()
}

// track follows one job.
type track struct {
	name, action, id string
	// attempts is the most that the job's history has shown. A finished job has no history.
	attempts int
}

func (st *stage) newScene(t *testing.T, queue, kind string, row situation) *scene {
	s := &scene{stage: st, t: t, kind: kind, queue: queue, gate: filepath.Join(t.TempDir(), "gate"), tend: func() {}}
	row.group.Backoff = 100 * time.Millisecond
	require.NoError(t, s.admin.EnsureQueue(t.Context(), queue, row.queue))
	require.NoError(t, s.admin.EnsureGroup(t.Context(), queue, "workers", row.group))
	switch kind {
	case "work-command":
		s.target = []string{"--", "sh", "testdata/situation.sh"}
	case "work-url":
		s.listen = freeport.For(t)
		s.target = []string{"--url", "http://" + s.listen + "/jobs/"}
		s.startApplication()
	}
	return s
}

func (s *scene) usesRunner() bool { return s.target != nil }

// start starts a worker in a process group of its own. env overrides the variables that goSituation reads.
func (s *scene) start(env ...string) program {
	cmd := exec.Command(os.Args[0], "situation")
	if i := slices.IndexFunc(s.languages, func(l language) bool { return l.name == s.kind }); i >= 0 {
		cmd = s.languages[i].command("situation")
	} else if s.usesRunner() {
		cmd = exec.Command(rig.Program(s.t), "work", s.queue, "--group", "workers", "--concurrency", "16")
		cmd.Args = append(cmd.Args, s.target...)
	}
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	return startProgram(s.t, s.fleet, cmd, &s.out, append([]string{
		"QUEUE=" + s.queue, "GATE=" + s.gate, "KIND=task", "TIME_LIMIT_MS=600000", "UNKNOWN_KIND_MS=600000", "LISTEN=",
	}, env...)...)
}

func (s *scene) startApplication() {
	cmd := exec.Command(os.Args[0], "situation")
	s.application = startProgram(s.t, s.fleet, cmd, &s.out, "GATE="+s.gate, "LISTEN="+s.listen)
}

// supervise starts a worker, and restarts the worker or its application after each crash.
func (s *scene) supervise() {
	worker := s.start()
	s.tend = func() {
		if worker.Signal(0) != nil {
			worker = s.start()
		}
		if s.listen != "" && s.application.Signal(0) != nil {
			s.startApplication()
		}
	}
}

func (s *scene) openGate() { require.NoError(s.t, os.WriteFile(s.gate, nil, 0o600)) }

// enqueue stores one job for each action. The jobs take turns with so many new keys.
func (s *scene) enqueue(keys int, actions ...string) {
	var messages []client.Message
	first := len(s.jobs)
	for i, action := range actions {
		job := &track{name: fmt.Sprint("job", first+i), action: action}
		m, err := jobs.Kind[string]("task").Message(job.name+" "+action, jobs.Options{Key: fmt.Sprint(first + i%keys)})
		require.NoError(s.t, err)
		s.jobs, messages = append(s.jobs, job), append(messages, m)
	}
	stored, err := s.admin.Publish(s.t.Context(), s.queue, messages...)
	require.NoError(s.t, err)
	for i, at := range stored {
		s.jobs[first+i].id = at.ID()
	}
}

// look returns a job at its present place, and notes its attempts.
func (s *scene) look(job *track) *tierqv1.Job {
	res, err := s.admin.GetJob(s.t.Context(), job.id)
	require.NoError(s.t, err)
	now, attempts := res.Job, 0
	if len(res.Current) > 0 {
		now = res.Current[0]
	}
	for _, a := range now.History {
		if a.Outcome != tierqv1.AttemptOutcome_ATTEMPT_OUTCOME_LOST &&
			a.Outcome != tierqv1.AttemptOutcome_ATTEMPT_OUTCOME_UNHANDLED {
			attempts++
		}
	}
	job.attempts = max(job.attempts, attempts)
	return now
}

func (s *scene) awaitEach(what string, is func(*tierqv1.Job) bool) {
	s.t.Helper()
	for _, job := range s.jobs {
		rig.Eventually(s.t, exampleWithin, job.name+" "+what, rig.Sparingly(func() error {
			s.tend()
			if now := s.look(job); !is(now) {
				return fmt.Errorf("it is %v", now)
			}
			return nil
		}))
	}
}

func inState(states ...tierqv1.JobState) func(*tierqv1.Job) bool {
	return func(j *tierqv1.Job) bool { return slices.Contains(states, j.State) }
}

func unhandled(reason string) func(*tierqv1.Job) bool {
	return func(j *tierqv1.Job) bool {
		return slices.ContainsFunc(j.History, func(a *tierqv1.Attempt) bool {
			return a.Outcome == tierqv1.AttemptOutcome_ATTEMPT_OUTCOME_UNHANDLED &&
				regexp.MustCompile(reason).MatchString(a.Reason)
		})
	}
}

// run is what a handler has seen of its job.
type run struct {
	attempt            int
	id, idempotencyKey string
}

func (s *scene) runsOf(job *track) (runs []run) {
	for line, times := range s.out.of("started") {
		var name string
		var r run
		_, err := fmt.Sscan(line, &name, &r.attempt, &r.id, &r.idempotencyKey)
		require.NoError(s.t, err, line)
		if name == job.name {
			runs = append(runs, slices.Repeat([]run{r}, times)...)
		}
	}
	return runs
}

// check waits until every job has ended, and compares each job with its fate.
func (s *scene) check(want map[string]fate) {
	s.awaitEach("has ended", inState(tierqv1.JobState_JOB_STATE_FINISHED, tierqv1.JobState_JOB_STATE_DEAD))
	for _, job := range s.jobs {
		fate, now := want[job.action], s.look(job)
		if !fate.dead { // The worker's output may be slower than its ack.
			_ = rig.Poll(rig.StopWithin, func() error {
				if now.State == tierqv1.JobState_JOB_STATE_FINISHED && s.out.of("done")[job.name] == 0 {
					return rig.ErrNotYet
				}
				return nil
			})
			assert.Positive(s.t, s.out.of("done")[job.name], "%s is done", job.name)
		}
		runs := s.runsOf(job)
		for _, r := range runs {
			job.attempts = max(job.attempts, r.attempt-1)
		}
		assert.Equal(s.t, fate.dead, now.State == tierqv1.JobState_JOB_STATE_DEAD, "%s is dead: %v", job.name, now)
		assert.Equal(s.t, fate.attempts, job.attempts, "the attempts of %s: %v", job.name, now)
		assert.True(s.t, fate.runs.least <= len(runs) && len(runs) <= fate.runs.most,
			"%s has run %d times, not %v: %v", job.name, len(runs), fate.runs, now)
	}
}

// failingLine returns a pattern for what a history must show of the action "fail".
func (s *scene) failingLine() string {
	if s.usesRunner() {
		return "looking for the account\nno such account"
	}
	path := map[string]string{
		"go": "situationprograms_test.go", "python": "testdata/situation.py", "typescript": "testdata/situation.ts",
	}[s.kind]
	source, err := os.ReadFile(path)
	require.NoError(s.t, err)
	before, _, _ := strings.Cut(string(source), "the failing line")
	return fmt.Sprintf(`%s(:|", line )%d\b`, filepath.Base(path), strings.Count(before, "\n")+1)
}
