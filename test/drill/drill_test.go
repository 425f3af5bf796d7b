//go:build linux

package drill

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/test/internal/account"
	"github.com/tierq/tierq/test/internal/rig"
	"github.com/tierq/tierq/test/internal/runbook"
)

var (
	rareDrillsFlag = flag.Bool("rare-drills", false, "with -drills, also run the drills that CI has no time for")
	transcriptFlag = flag.String("drill.transcript", "", "directory in which the drills write what they typed and saw")
)

// drill stages one failure, and types what a section of the runbook says.
type drill struct {
	section string
	blocks  []string // that it runs
	run     func(*drilling)
	kind    drillKind
	name    string // where a section has several drills
}

type drillKind uint8

const (
	long   drillKind = iota // has hosts of its own, under -drills
	shared                  // breaks and mends one fleet of two full hosts and a witness, with its kind, under -drills
	quick                   // the same, in every run
	forged                  // has hosts of its own, in every run: TestFaultWrongReplica
	rare                    // as long, under -rare-drills too
)

// drills are all of them.
var drills = []drill{
	{"RB-1", []string{"look", "start", "over"}, drillDegraded, quick, ""},
	{"RB-3", []string{"look", "start", "over"}, drillKilled, quick, ""},
	{"RB-4", []string{"look", "start", "over"}, drillNoLeader, quick, ""},
	{"RB-6", []string{"look", "start", "over"}, drillWitnessDown, shared, ""},
	{"RB-11", []string{"look", "host", "witness", "over"}, drillUpgrade, shared, ""},
	{"RB-13", []string{"look", "over"}, drillBacklog, shared, ""},
	{"RB-14", []string{"look", "redrive", "over"}, drillDeadLetters, shared, ""},
	{"RB-15", []string{"look", "purge", "over"}, drillRefusals, shared, ""},
	{"RB-16", []string{"look", "cancel", "create", "over"}, drillGrowth, shared, ""},
	{"RB-17", []string{"look", "accept", "over"}, drillClock, shared, ""},
	{"RB-26", []string{"look", "refuse", "over"}, drillUnprocessed, shared, ""},
	{"RB-27", []string{"look", "retry", "over"}, drillUnhandled, shared, ""},
	{"RB-28", []string{"look", "retry", "over"}, drillSuspects, shared, ""},
	{"RB-1", []string{"look", "over"}, drillReadOnly, long, "no-outcome"},
	{"RB-2", []string{"look", "verify", "replace", "over"}, drillDivergent, long, ""},
	{"RB-2", []string{"look", "check", "rebuild", "over"}, drillUndecided, forged, "undecided"},
	{"RB-2", []string{"check", "over"}, drillOutvoted, forged, "outvoted"},
	{"RB-5", []string{"look", "purge", "over"}, drillDiskLow, long, ""},
	{"RB-5", []string{"advice", "rebalance", "over"}, drillFillingDisk, long, "filling"},
	{"RB-6", []string{"look", "replace", "over"}, drillWitnessLost, long, "replaced"},
	{"RB-7", []string{"save", "verify", "start", "restore", "resume", "over"}, drillBothLost, long, ""},
	{"RB-8", []string{"look", "stop", "plan", "take", "new-fleet", "over"}, drillNewestLost, long, ""},
	{"RB-8", []string{"look", "stop", "plan", "take", "in-place", "over"}, drillNewestLostInPlace, long, "in-place"},
	{"RB-9", []string{"look", "join", "lost", "drain", "over"}, drillHostReplaced, long, ""},
	{"RB-31", []string{"look", "lost", "stop", "plan", "restore", "spread", "over"}, drillNineHosts, rare, ""},
	{"RB-10", []string{"look", "rotate", "over"}, drillCertificates, long, ""},
	{"RB-12", []string{"look", "over"}, drillSlowDisk, long, ""},
	{"RB-18", []string{"look", "over"}, drillTwin, long, "twin"},
	{"RB-18", []string{"look", "start", "check", "rebuild", "rebuild-witness", "over"}, drillOlderCopy, rare, ""},
	{"RB-19", []string{"look", "over"}, drillDamagedLog, rare, ""},
	{"RB-19", []string{"plan", "take", "single", "over"}, drillOnlyLogDamaged, rare, "single"},
	{"RB-20", []string{"look", "three", "back", "over"}, drillLayouts, long, ""},
	{"RB-21", []string{"look", "pause", "resume", "start", "over"}, drillRepair, long, ""},
	{"RB-22", []string{"look", "create", "over"}, drillTrail, long, ""},
	{"RB-23", []string{"look", "thaw", "over"}, drillHangingDisk, long, ""},
	{"RB-24", []string{"look", "route", "over"}, drillCutLink, long, ""},
	{"RB-25", []string{"look", "token", "run", "over"}, drillBackupOverdue, long, ""},
	{"RB-29", []string{"look", "cover", "start", "over"}, drillStandbyBehind, long, "behind"},
	{"RB-29", []string{"confirm", "stop", "plan", "take", "new-fleet", "over"}, drillRegionLost, long, ""},
	{"RB-30", []string{"look", "check", "rebuild", "over"}, drillCatalogOutvoted, forged, "outvoted"},
	{"RB-30", []string{"look", "check", "rebuild", "over"}, drillCatalogUndecided, long, "undecided"},
}

// TestFaultDrill runs the runbook's own commands, as they are on the page, against the failures that its sections are
// about, under load, and keeps the account. It has the three cheapest drills.
func TestFaultDrill(t *testing.T) {
	rig.NeedsProcesses(t)
	t.Parallel()
	rig.NewRand(t)
	runInOneFleet(t, quick)
}

// TestFaultDrills does the same with the other drills.
func TestFaultDrills(t *testing.T) {
	rig.NeedsProcesses(t)
	if !rig.Flags.Drills {
		t.Skip("takes minutes: run with -drills, as `make fault NAME=drills` does")
	}
	t.Run("shared", func(t *testing.T) {
		t.Parallel()
		runInOneFleet(t, shared)
	})
	for _, d := range drills {
		if d.kind == long || d.kind == rare && *rareDrillsFlag {
			runDrill(t, nil, d)
		}
	}
}

// runInOneFleet runs the drills of a kind, one after the other.
func runInOneFleet(t *testing.T, kind drillKind) {
	f := rig.NewFleet(t, 2, 1)
	for _, d := range drills {
		if d.kind == kind {
			runDrill(t, f, d)
		}
	}
}

// drilling is one drill under way.
type drilling struct {
	t       *testing.T
	name    string
	f       *rig.Fleet // nil until the drill has made one, where it needs its own
	section *runbook.Section
	ran     map[string]bool
	vars    map[string]string
	bin     string // directory in which the program's name is tierq
	text    strings.Builder
	within  []string // goes before each line's shell, to run it on one host's network
	began   time.Time
}

// runDrill runs one drill as a subtest, and checks that it ran the blocks that it says. If f is nil, the drill starts
// its own hosts, and runs beside other drills.
func runDrill(t *testing.T, f *rig.Fleet, d drill) {
	t.Helper()
	s := readSection(t, d.section)
	name := strings.TrimSuffix(d.section+"-"+d.name, "-")
	t.Run(name, func(t *testing.T) {
		if f == nil {
			t.Parallel()
		}
		r := &drilling{t: t, name: name, section: s, ran: map[string]bool{}, vars: map[string]string{}, bin: t.TempDir()}
		require.NoError(t, os.Symlink(rig.Program(t), filepath.Join(r.bin, "tierq")))
		r.began = time.Now()
		fmt.Fprintf(&r.text, "%s %s\n\n", s.ID, s.Title)
		defer r.store()
		if f != nil {
			r.use(f)
		}
		d.run(r)
		require.Equal(t, slices.Sorted(slices.Values(d.blocks)), slices.Sorted(maps.Keys(r.ran)), "the blocks that it ran")
	})
}

func readSection(t *testing.T, id string) *runbook.Section {
	sections := runbook.Read(t)
	return sections[slices.IndexFunc(sections, func(s *runbook.Section) bool { return s.ID == id })]
}

// use binds the variables that are a fleet's. The fleet reports to the drill's test from now on.
func (d *drilling) use(f *rig.Fleet) {
	d.f = f
	var admins []string
	for _, h := range f.Full() {
		admins = append(admins, h.Admin)
	}
	d.set("TIERQ_ADDR", strings.Join(f.Addrs(), ","))
	d.set("TIERQ_ADMIN", strings.Join(admins, ","))
}

func (d *drilling) set(name, value string) { d.vars[name] = value }

// at binds the variables of the host at hand.
func (d *drilling) at(h *rig.Host) {
	d.set("HOST", strconv.FormatUint(h.ID, 10))
	d.set("CONFIG", h.Config)
	d.set("DIR", h.Dir)
	d.set("ADMIN", h.Admin)
	d.set("PID", strconv.Itoa(h.PID()))
}

// say writes a line for the reader of the transcript.
func (d *drilling) say(format string, args ...any) {
	line := fmt.Sprintf(format, args...)
	d.t.Log(line)
	fmt.Fprintf(&d.text, "\n# %.1f s: %s\n", time.Since(d.began).Seconds(), line)
}

// store writes the transcript: -v prints it, -drill.transcript keeps it.
func (d *drilling) store() {
	d.t.Log("transcript\n" + d.text.String())
	if *transcriptFlag == "" {
		return
	}
	name := filepath.Join(*transcriptFlag, strings.ToLower(d.name)+".txt")
	if err := errors.Join(os.MkdirAll(*transcriptFlag, 0o755), os.WriteFile(name, []byte(d.text.String()), 0o600)); err != nil {
		d.t.Error(err)
	}
}

// do runs a block of the section, line by line, and returns what it printed.
func (d *drilling) do(name string) string {
	d.t.Helper()
	from := d.text.Len()
	b := d.section.Block(d.t, name)
	d.ran[name] = true
	fmt.Fprintf(&d.text, "\n# %.1f s, %s (%s)\n", time.Since(d.began).Seconds(), b.Part, name)
	for _, c := range b.Commands {
		d.command(b, c)
	}
	return d.text.String()[from:]
}

var (
	startsHost = regexp.MustCompile(`^tierq (serve|witness) --config (\S+)$`)
	stopsHost  = regexp.MustCompile(`^kill -TERM "?\$PID"?$`)
)

// command types one line, and again until what its comment says is so.
func (d *drilling) command(b runbook.Block, c runbook.Command) {
	d.t.Helper()
	comment := ""
	if c.Want.Kind != "" {
		comment = "  # " + c.Want.Text
	}
	fmt.Fprintf(&d.text, "$ %s%s\n", runbook.Expand(c.Text, d.vars), comment)
	if m := startsHost.FindStringSubmatch(c.Text); m != nil {
		d.startHost(m[1], runbook.Expand(m[2], d.vars), c.Text)
		return
	}
	if stopsHost.MatchString(c.Text) {
		d.stopHost(c)
		return
	}
	began, times := time.Now(), 0
	var r rig.Outcome
	err := rig.Poll(rig.ReadyWithin, rig.Sparingly(func() error {
		times++
		r = d.shell(c.Text)
		if b.Name == "look" && r.Exit == rig.ExitRefused {
			return nil
		}
		err := c.Want.Check(r.Exit, r.Stdout, d.vars)
		if err != nil && c.Want.Kind == "" {
			return nil // is not to be repeated: judged below
		}
		return err
	}))
	d.text.WriteString(r.Stdout + r.Stderr)
	if r.Exit != 0 {
		fmt.Fprintf(&d.text, "(exit %d)\n", r.Exit)
	}
	if times > 1 {
		fmt.Fprintf(&d.text, "(typed %d times in %v)\n", times, time.Since(began).Round(100*time.Millisecond))
	}
	failed := err != nil || c.Want.Kind == "" && r.Exit != 0 && (b.Name != "look" || r.Exit != rig.ExitRefused)
	require.False(d.t, failed, "%s, block %s: %s\nexit %d, %v\n%s%s", d.section.ID, b.Name,
		runbook.Expand(c.Text, d.vars), r.Exit, err, r.Stdout, r.Stderr)
}

// shell runs one line as a shell does.
func (d *drilling) shell(line string) rig.Outcome {
	d.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), 3*rig.ReadyWithin)
	defer cancel()
	words := slices.Concat(d.within, []string{"sh", "-euc", line})
	cmd := exec.CommandContext(ctx, words[0], words[1:]...)
	cmd.Env = append(os.Environ(), "PATH="+d.bin+string(os.PathListSeparator)+os.Getenv("PATH"))
	for name, value := range d.vars {
		cmd.Env = append(cmd.Env, name+"="+value)
	}
	cmd.Dir = d.bin
	var stdout, stderr bytes.Buffer
	cmd.Stdout, cmd.Stderr = &stdout, &stderr
	err := cmd.Run()
	r := rig.Outcome{Stdout: stdout.String(), Stderr: stderr.String()}
	var ee *exec.ExitError
	switch {
	case ctx.Err() != nil:
		d.t.Fatalf("%s hung; stdout %q stderr %q", line, r.Stdout, r.Stderr)
	case errors.As(err, &ee):
		r.Exit = ee.ExitCode()
	case err != nil:
		d.t.Fatal(err)
	}
	return r
}

// startHost runs a line that starts a host, through a shell; the process goes on when the line is done.
func (d *drilling) startHost(verb, config, line string) {
	d.t.Helper()
	i := slices.IndexFunc(d.f.Hosts, func(h *rig.Host) bool { return h.Config == config })
	require.GreaterOrEqual(d.t, i, 0, "no host has the file %s", config)
	h := d.f.Hosts[i]
	require.Equal(d.t, verb == "witness", h.Role == "witness", "%s for a %s host", verb, h.Role)
	require.False(d.t, h.Running(), "host %d runs already", h.ID)
	bin := d.t.TempDir()
	require.NoError(d.t, os.Symlink(h.Binary(), filepath.Join(bin, "tierq")))
	shell := []string{"env", "PATH=" + bin + string(os.PathListSeparator) + os.Getenv("PATH")}
	for name, value := range d.vars {
		shell = append(shell, name+"="+value)
	}
	defer func(before []string) { h.Within = before }(h.Within)
	h.Within = slices.Concat(h.Within, shell, []string{"sh", "-euc", "exec " + line}) // The line ignores further words.
	h.Start()
}

// stopHost runs a line that ends the process at hand, and waits for its end.
func (d *drilling) stopHost(c runbook.Command) {
	d.t.Helper()
	i := slices.IndexFunc(d.f.Hosts, func(h *rig.Host) bool { return strconv.Itoa(h.PID()) == d.vars["PID"] })
	require.GreaterOrEqual(d.t, i, 0, "no host is process %s", d.vars["PID"])
	require.Zero(d.t, d.f.Hosts[i].EndedBy(func() { require.Zero(d.t, d.shell(c.Text).Exit) }), "its exit status")
}

// traffic is a publisher and consumers of one queue, with their books.
type traffic struct {
	d             *drilling
	queue         string
	a             *account.Account
	stopPublisher func()
	stopConsumers func()
}

// drillLease is how long a drill's consumers may hold a message, in milliseconds.
const drillLease = 4000

// dripRate is the number of messages a second that a drill's publisher sends.
func dripRate() int { return rig.Size(80, 250) }

// load creates a queue with a group and lets messages flow through it until finish.
func (d *drilling) load(queue string, o *tierqv1.QueueOptions) *traffic {
	d.t.Helper()
	c := d.f.Client(client.Options{PublishTimeout: 2 * rig.ReadyWithin})
	d.f.CreateQueue(c, queue, o)
	d.f.CreateGroup(c, &tierqv1.CreateGroupRequest{Queue: queue, Name: "workers",
		Config: &tierqv1.GroupConfig{LeaseMs: drillLease}})
	l := &traffic{d: d, queue: queue, a: account.New()}
	l.stopConsumers = account.Consume(d.f, l.a, queue, "workers", 2, nil)
	l.stopPublisher = drip(d.t, c, l.a, queue)
	d.set("QUEUE", queue)
	d.set("GROUP", "workers")
	account.AwaitAcks(d.t, l.a, 2*dripRate()/5)
	d.f.AwaitTwoCopies(queue)
	return l
}

// goesOn waits until more messages are published and acked.
func (l *traffic) goesOn() {
	l.d.t.Helper()
	account.AwaitProgress(l.d.t, l.a, dripRate()/5)
	account.AwaitAcks(l.d.t, l.a, dripRate()/5)
}

// finish ends the load, and checks the account: nothing that was acknowledged is lost.
func (l *traffic) finish() {
	t := l.d.t
	t.Helper()
	l.goesOn()
	l.stopPublisher()
	l.d.f.AwaitFinished(l.queue, "workers", rig.ReadyWithin)
	l.stopConsumers()
	l.d.f.AwaitConverged(l.queue)
	s := l.a.Verify(t)
	require.Zero(t, s.Lost+s.Refused+s.Unknown)
	l.d.say("%s; longest time between two acknowledgements %v", s, l.a.LongestGap.Round(time.Millisecond))
}

// drip publishes at a low pace until the returned function is called, which waits for every answer.
func drip(t *testing.T, c *client.Client, a *account.Account, queue string) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	go func() {
		defer close(done)
		tick := time.NewTicker(time.Second / time.Duration(dripRate()))
		defer tick.Stop()
		var answers sync.WaitGroup
		defer answers.Wait()
		for id := uint64(1); ; id++ {
			select {
			case <-ctx.Done():
				return
			case <-tick.C:
				account.PublishOne(c, a, queue, id, fmt.Appendf(nil, "drill %d", id), &answers)
			}
		}
	}()
	stop = sync.OnceFunc(func() {
		cancel()
		<-done
	})
	t.Cleanup(stop)
	return stop
}
