package main

import (
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	"github.com/tierq/tierq/cmd/tierq/internal/cli"
	"github.com/tierq/tierq/internal/fleettest"
	"github.com/tierq/tierq/node/nodetest"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

// operator runs command lines against real hosts, as a script or as a person who answers questions.
type operator struct {
	t *testing.T
	*nodetest.Fleet
}

func (o operator) run(line, stdin string, terminal bool) (stdout, stderr string, exit int) {
	var out, errs strings.Builder
	a := &cli.App{In: strings.NewReader(stdin), Out: &out, Err: &errs, Screen: &errs, Interactive: terminal}
	exit = execute(o.t.Context(), a, append([]string{"--addr", o.Addr}, strings.Fields(line)...))
	return out.String(), errs.String(), exit
}

// script returns stdout and stderr of a command that must succeed.
func (o operator) script(line string, stdin ...string) string {
	o.t.Helper()
	out, errs, exit := o.run(line, strings.Join(stdin, ""), false)
	require.Equal(o.t, exitOK, exit, "%s: %s", line, errs)
	return out + errs
}

// declines expects a warning and a question, and answers no.
func (o operator) declines(line, warning string) {
	o.t.Helper()
	out, errs, exit := o.run(line, "n\n", true)
	require.Equal(o.t, exitRefused, exit, "%s: %s", line, errs)
	require.Empty(o.t, out)
	require.Regexp(o.t, "(?s)warning: [^\n]*"+warning+`.*Go on\? \[y/N\] tierq: nothing was changed`, errs)
}

// isNotAsked expects a terminal to run the command without a word on stderr.
func (o operator) isNotAsked(line string) {
	o.t.Helper()
	_, errs, exit := o.run(line, "", true)
	require.Equal(o.t, exitOK, exit, "%s: %s", line, errs)
	require.Empty(o.t, errs, line)
}

// fill gives a queue's group g 3 unfinished messages and 1 dead letter. One message is acked, and 2 are unmatched.
func (o operator) fill(queue, flags string) {
	o.script("queue create " + queue + " " + flags)
	o.script("group create " + queue + " g --filter type=a")
	o.script("send "+queue+" --lines --header type=b", "1\n2\n")
	o.script("send "+queue+" --lines --header type=a", "3\n4\n")
	o.script("receive " + queue + " --group g --ack")
	receipt := regexp.MustCompile(`"receipt":"([^"]+)"`).
		FindStringSubmatch(o.script("receive " + queue + " --group g --json"))
	o.script("settle reject " + queue + " --group g " + receipt[1])
	o.script("send "+queue+" --lines --header type=a", "5\n6\n7\n")
	require.Eventually(o.t, func() bool {
		groups, err := o.Client.ListGroups(o.t.Context(), queue)
		return err == nil && groups[0].Skipped == 2
	}, time.Minute, 20*time.Millisecond)
}

func TestADeleteSaysHowMany(t *testing.T) { fleettest.Run(t, testADeleteSaysHowMany) }

func testADeleteSaysHowMany(t *testing.T) {
	o := operator{t, nodetest.New(t)}
	const all = `"loss":{"unfinished":3,"dead":1,"unmatched":2,"finished":0}`
	const ofGroup = `"loss":{"unfinished":3,"dead":1,"unmatched":0,"finished":0}`
	for queue, c := range map[string]struct{ line, json, text string }{
		"a": {"queue delete a", all, "deleted 3 unfinished messages, 1 dead letter and 2 unmatched messages"},
		"b": {"queue purge b --all", all, "purged 3 unfinished messages, 1 dead letter and 2 unmatched messages"},
		"c": {"group delete c g", ofGroup, "the deleted group had 3 unfinished messages and 1 dead letter"},
		"d": {"group reset d g --start latest", ofGroup, "the group skips 3 unfinished messages and 1 dead letter"},
	} {
		o.fill(queue, "--partitions 3")
		require.Regexp(t, `UNFINISHED +DEAD +UNMATCHED +FINISHED\n. +dry-run +3 +1 `, o.script(c.line+" --dry-run"))
		require.Contains(t, o.script(c.line+" --dry-run --json"), c.json, "the first dry run has changed nothing")
		done := o.script(c.line + " --json")
		require.Contains(t, done, c.json)
		require.Contains(t, done, c.text)
	}
	o.isNotAsked("queue delete b")

	o.script("send c later --delay 1h --key customer-1")
	listed := regexp.MustCompile(`"address":(\d+).*"partition":(\d)`).
		FindStringSubmatch(o.script("delayed list c --json"))
	cancel := "delayed cancel c " + listed[1] + " --partition " + listed[2]
	require.Contains(t, o.script(cancel+" --dry-run --json"), `"loss":{"unfinished":1,`)
	o.script(cancel)
	for line, refusal := range map[string]string{
		cancel: "UNKNOWN_MESSAGE", "queue delete a": "UNKNOWN_QUEUE", "group delete c g": "UNKNOWN_GROUP",
		"queue purge c --to 3": "name it", "queue configure c --retain-age 1h": "INVALID_ARGUMENT",
	} {
		_, errs, exit := o.run(line+" --dry-run", "", false)
		require.NotEqual(t, exitOK, exit, line)
		require.Contains(t, errs, refusal, line)
	}
}

func TestASideEffectIsAskedFor(t *testing.T) { fleettest.Run(t, testASideEffectIsAskedFor) }

func testASideEffectIsAskedFor(t *testing.T) {
	o := operator{t, nodetest.New(t)}
	o.fill("log", "--mode log")
	const lost = "the new options delete 2 unmatched messages and 1 message kept for replay"
	o.declines("queue configure log --mode work", lost)
	o.declines("queue configure log --max-messages 3 --overflow drop-oldest", "1 dead letter, 2 unmatched messages and")
	o.declines("group reset log g --start address:7", "skips 2 unfinished messages and 1 dead letter")
	o.isNotAsked("queue configure log --retain-age 1d --max-messages 100")
	require.Regexp(t, `dry-run +0 +0 +2 +1\n`, o.script("queue configure log --mode work --retain-age 0 --dry-run"))
	require.Contains(t, o.script("queue configure log --json"), `"mode":"log"`)
	done := o.script("queue configure log --mode work --retain-age 0 --json")
	require.Contains(t, done, "warning: "+lost, "a script goes on")
	require.Regexp(t, `"mode":"work".*"loss":{"unfinished":0,"dead":0,"unmatched":2,"finished":1}`, done)

	o.script("queue create new")
	o.script("send new --lines", "1\n2\n")
	o.declines("group create new g --start latest", "first group skips 2 unfinished messages")
	_, errs, exit := o.run("group create new g --start latest", "y\n", true)
	require.Equal(t, exitOK, exit, errs)
	o.isNotAsked("group create new second --start latest")
}

func TestAnOlderHostGetsNoDryRun(t *testing.T) {
	fleettest.Run(t, testAnOlderHostGetsNoDryRun)
}

func testAnOlderHostGetsNoDryRun(t *testing.T) {
	// An older host has no dry run, and must not get the real call in its place.
	s := newShell(t, 1)
	s.ok("queue", "create", "q")
	_, errs, exit := s.run("queue", "delete", "q", "--dry-run")
	require.NotEqual(t, exitOK, exit)
	require.Contains(t, errs, "finish the upgrade")
	_, errs, exit = s.run("queue", "configure", "q", "--ttl", "1s")
	require.Equal(t, exitOK, exit)
	require.Contains(t, errs, "warning: a host of an older version cannot preview this change")
	require.Equal(t, "at least 1 dead letter (why)", (&tierqv1.Loss{Dead: 1, Incomplete: "why"}).Phrase())
}

// The manual's table has every command and call whose name or answer says that it can delete messages.
func TestTheManualListsWhatDeletes(t *testing.T) {
	page, err := os.ReadFile("../../docs/reference/deletes.md")
	require.NoError(t, err)
	var commands []string
	var calls string
	for _, row := range regexp.MustCompile("(?m)^\\| `([a-z ]+?)(?: --([a-z]+))?` \\|.*\\| (yes|no) \\|(.*)$").
		FindAllStringSubmatch(string(page), -1) {
		flags := commandAt(t, row[1]).Flags()
		commands, calls = append(commands, "tierq "+row[1]), calls+row[4]
		assert.NotNil(t, flags.Lookup("dry-run"), "%s needs --dry-run", row[1])
		assert.Equal(t, row[3] == "yes", flags.Lookup("yes") != nil, "%s: --yes", row[1])
		assert.True(t, row[2] == "" || flags.Lookup(row[2]) != nil, "%s lacks --%s", row[1], row[2])
	}
	deletes := regexp.MustCompile(`^(?i)(delete|purge|remove|cancel|reset|prune|drop|clear)`)
	keepsMessages := regexp.MustCompile(
		`(?i)tenant|schedule|host|redrive|dead cancel|move\b.*cancel|CancelMessageMove|snapshot prune`)
	eachCommand(rootCommand(&cli.App{}), func(c *cobra.Command) {
		if deletes.MatchString(c.Name()) && !keepsMessages.MatchString(c.CommandPath()) {
			assert.Contains(t, commands, c.CommandPath())
		}
	})
	for file := range func(yield func(protoreflect.FileDescriptor) bool) {
		protoregistry.GlobalFiles.RangeFilesByPackage("tierq.v1", yield)
	} {
		for i := range file.Services().Len() {
			for methods, j := file.Services().Get(i).Methods(), 0; j < methods.Len(); j++ {
				name := string(methods.Get(j).Name())
				if deletes.MatchString(name) && !keepsMessages.MatchString(name) ||
					methods.Get(j).Output().Fields().ByName("loss") != nil {
					assert.Contains(t, calls, "`"+name+"`")
				}
			}
		}
	}
	require.True(t, slices.Contains(commands, "tierq queue configure"))
}

// A command that can ask first is in the manual's table, unless its side effect is known to delete nothing.
func TestTheManualListsSideEffects(t *testing.T) {
	page, err := os.ReadFile("../../docs/reference/deletes.md")
	require.NoError(t, err)
	deleteNothing := []string{
		"doctor", "group configure", "queue grow", "schedule create", "schedule put", "shard release",
	}
	eachCommand(rootCommand(&cli.App{}), func(c *cobra.Command) {
		name := strings.TrimPrefix(c.CommandPath(), "tierq ")
		if c.Flags().Lookup("yes") != nil && !slices.Contains(deleteNothing, name) {
			assert.True(t, regexp.MustCompile("(?m)^\\| `"+name+"[` ]").Match(page), "the table lacks %s", name)
		}
	})
}
