//go:build linux && integration

package console

import (
	"context"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/chromedp/kb"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/test/internal/advised"
	"github.com/tierq/tierq/test/internal/browser"
	"github.com/tierq/tierq/test/internal/rig"
)

// Texts that a shell would change if the page quoted them wrongly. A field of one line takes only the first.
const (
	awkwardLine = `-x 'a' "b" $(echo c) ` + "`echo d`" + ` $HOME \n !1 *,é`
	awkwardText = awkwardLine + "\n\tnext line"
)

// TestConsoleActions takes every action twice: by its button, and by the command that the page shows for it. Both must
// have the same effect.
func TestConsoleActions(t *testing.T) {
	browser.Require(t)
	t.Parallel()
	f := rig.NewFleet(t, 2, 1)
	for _, way := range []string{"button", "command"} {
		t.Run(way, func(t *testing.T) {
			t.Parallel()
			q := backstage{t, f.Client(client.Options{}), "-by-" + way} // The name looks like a flag.
			a := actor{browser.New(t, f.Host(1)), q, way == "command", new([]string)}
			a.Open("queues")
			a.createQueue()
			a.send()
			a.explain()
			a.showJob()
			a.steerQueue()
			a.steerGroup()
			a.changeDelayed()
			a.steerFilter()
			a.steerSchedule()
			a.purgeAndDelete()
			a.q.name += "-wide"
			a.redriveAndPurge()
			a.listConsumers()
			a.resetOnePartition()
			a.findAndAct()
			a.liftHolds()
			a.actOnLetters()
			a.filterEvents()
			a.manageAccess("tenant-" + way)
			if a.byCommand {
				requirePasted(t, advised.ByConsole, *a.pasted)
			}
		})
	}
}

// actor is a user who presses the page's buttons, or one who pastes its commands into a shell.
type actor struct {
	*browser.Browser
	q         backstage
	byCommand bool
	pasted    *[]string
}

// paste runs the command that the page shows within scope, and returns its output.
func (a actor) paste(scope string) string {
	a.T.Helper()
	line, bin := a.Read(scope+" .command code"), a.T.TempDir()
	program, err := filepath.Abs(rig.Program(a.T))
	require.NoError(a.T, err)
	require.NoError(a.T, os.Symlink(program, filepath.Join(bin, "tierq")))
	ctx, cancel := context.WithTimeout(a.T.Context(), rig.CLITime)
	defer cancel()
	cmd := exec.CommandContext(ctx, "bash", "-c", line)
	cmd.Dir, cmd.Env = bin, []string{"PATH=" + bin, "HOME=" + bin}
	out, err := cmd.CombinedOutput()
	require.NoError(a.T, err, "%s\n%s", line, out)
	*a.pasted = append(*a.pasted, line)
	return string(out)
}

// finish carries out the action of the open dialog.
func (a actor) finish(button string) {
	a.T.Helper()
	if !a.byCommand {
		a.Submit(button)
		return
	}
	a.paste("dialog")
	a.Press(kb.Escape)
	a.SeeNone("dialog")
}

// destroy is finish for a dialog that asks for a name. Nothing may be sent before the name is right.
func (a actor) destroy(button, name, method string) {
	a.T.Helper()
	sent := func() int {
		calls, _ := a.Record.Traffic()
		return strings.Count(strings.Join(calls, " "), method)
	}
	before := sent()
	a.SeeDisabled("dialog", button)
	a.Fill("dialog", "Type", name+"x")
	a.Press(kb.Enter)
	a.SeeDisabled("dialog", button)
	a.Fill("dialog", "Type", name)
	require.Equal(a.T, before, sent(), "a wrong name has started %s", method)
	a.finish(button)
	require.Equal(a.T, !a.byCommand, sent() > before, "the page has called %s", method)
}

func (a actor) createQueue() {
	a.Click("main", "Create a queue")
	a.Fill("dialog", "Name", a.q.name)
	a.Fill("dialog", "Partitions", "many")
	a.See("dialog [role=alert]", "Partitions", "whole number")
	a.SeeDisabled("dialog", "Create the queue")
	a.Fill("dialog", "Partitions", "")
	a.Fill("dialog", "Ordering", "key")
	a.Click("dialog", "More options")
	a.Fill("dialog", "Max messages", "1,000")
	a.finish("Create the queue")
	a.Visit("queues/" + a.q.name)
	a.See("main", "ordered by key")
	require.Equal(a.T, tierqv1.Ordering_ORDERING_KEY, a.q.options().Ordering)
	require.EqualValues(a.T, 1000, a.q.options().MaxMessages)
}

// send leaves message 1 with a consumer, message 2 behind it, and message 3 delayed.
func (a actor) send() {
	a.Click("main", "Send a message")
	a.Fill("dialog", "Body", awkwardText)
	a.Fill("dialog", "Key", awkwardLine)
	a.Fill("dialog", "Headers", "first="+awkwardLine+"\nsecond=a=b")
	a.finish("Send")
	d := a.q.take(1, "packer")[0]
	require.Equal(a.T, awkwardText, string(d.Body))
	require.Equal(a.T, awkwardLine, string(d.Key))
	require.Equal(a.T,
		[]client.Header{{Name: "first", Value: []byte(awkwardLine)}, {Name: "second", Value: []byte("a=b")}}, d.Headers)
	a.q.publish(client.Message{Key: d.Key, Body: []byte("second")})

	a.Click("main", "Send a message")
	a.Fill("dialog", "Delay", "soon")
	a.See("dialog [role=alert]", "Delay", "30s")
	a.SeeDisabled("dialog", "Send")
	a.Fill("dialog", "Delay", "1d")
	a.finish("Send")
	a.awaitDue(24 * time.Hour)

	a.Click(browser.TableNamed("Messages"), "2")
	a.SeeExactly(".detail pre", "second")
	require.Contains(a.T, a.paste(".detail"), "second")
}

// awaitDue waits until the only delayed message is due in about so long, and returns its time.
func (a actor) awaitDue(in time.Duration) (due time.Time) {
	a.T.Helper()
	holds(a.T, fmt.Sprint("one message is due in ", in), func() bool {
		if list := a.q.delayed(); len(list) == 1 {
			due = time.UnixMilli(int64(list[0].VisibleUnixMs))
		}
		return due.Sub(time.Now().Add(in)).Abs() < 10*time.Minute
	})
	return due
}

func (a actor) explain() {
	const scope = "section:has([aria-label='What to explain'])"
	a.Click(queueTabs, "Groups")
	a.Fill(scope, "What to explain", "the address")
	a.Fill(scope, "the address", "2")
	a.Click(scope, "Explain")
	a.See(".chain", "Message 2", "Message 1", "packer")
	require.Contains(a.T, a.paste(scope), a.verdict(&tierqv1.ExplainGroupRequest{Address: 2}))

	a.Fill(scope, "What to explain", "the key")
	a.Fill(scope, "the key", awkwardLine)
	a.Click(scope, "Explain")
	a.See(".chain li:only-child", "Message 1", "packer")
	require.Contains(a.T, a.paste(scope), "packer")
	a.SeeCell("Consumers", "packer", "Group", "$default")

	a.Click(queueTabs, "Partitions")
	a.Click("main", "Compare the replicas")
	require.Contains(a.T, a.paste("details:not(.findings)"), "equal")
}

func (a actor) verdict(req *tierqv1.ExplainGroupRequest) string {
	req.Queue = a.q.name
	answer, err := a.q.c.ExplainGroup(a.T.Context(), req)
	require.NoError(a.T, err)
	require.NotEmpty(a.T, answer.Verdict)
	a.See(".chain li", answer.Verdict)
	return answer.Verdict
}

func (a actor) steerQueue() {
	a.Click("main", "Configure")
	a.Fill("dialog", "Max body size", "4096")
	a.finish("Save the options")
	holds(a.T, "the new limit", func() bool { return a.q.options().MaxBodyBytes == 4096 })
	require.EqualValues(a.T, 1000, a.q.options().MaxMessages, "the other options stay")
	for _, verb := range []string{"Pause", "Resume"} {
		a.Click("main", verb+" deliveries")
		a.finish(verb + " deliveries")
		holds(a.T, verb, func() bool { return a.q.options().Paused == (verb == "Pause") })
	}
}

func (a actor) steerGroup() {
	groups := browser.TableNamed("Groups")
	config := func() *tierqv1.GroupConfig { return a.q.group("$default").GetConfig() }
	a.Click(queueTabs, "Groups")
	a.Click(groups, "Configure")
	a.Fill("dialog", "Lease", "1m30s")
	a.Fill("dialog", "Max attempts", "7")
	a.Fill("dialog", "Rate limit per key", "500/s")
	a.finish("Save the options")
	holds(a.T, "the new policy", func() bool { return config().LeaseMs == 90_000 && config().MaxAttempts == 7 })
	a.See(groups, "500/1s per key")
	a.Click(groups, "Configure")
	a.Fill("dialog", "Rate limit per key", "none")
	a.finish("Save the options")
	holds(a.T, "no limit", func() bool { return config().Limits.IsEmpty() })
	for _, verb := range []string{"Pause", "Resume"} {
		a.Click(groups, verb)
		a.finish(verb + " the group")
		holds(a.T, verb, func() bool { return config().Paused == (verb == "Pause") })
	}

	a.Click("main", "Create a group")
	a.Fill("dialog", "Name", "audit")
	a.Fill("dialog", "Start", "latest")
	a.finish("Create the group")
	a.SeeCell("Groups", "audit", "Backlog", "0")
	a.SeeExactly(groups+" tbody th", "$default", "audit")
	a.resetAudit()
	a.Click(groups+" tr:last-child", "Delete")
	a.See("dialog .previewed", "The group has no unfinished message.")
	a.destroy("Delete the group", a.q.name, "DeleteGroup")
	holds(a.T, "the group is gone", func() bool { return a.q.group("audit") == nil })
}

// resetAudit moves the start of the last group over the queue's three messages.
func (a actor) resetAudit() {
	tomorrow := time.Now().UTC().Add(24 * time.Hour).Format(time.DateTime)
	for _, c := range []struct {
		start, from, refusal string
		unfinished           uint64
	}{
		{"address", "2", "address of a message", 2}, {"time", tomorrow, "2030-01-02", 0},
		{"earliest", "", "", 3}, {"latest", "", "", 0},
	} {
		a.Click(browser.TableNamed("Groups")+" tr:last-child", "Reset")
		if a.Fill("dialog", "Start", c.start); c.from != "" {
			a.See("dialog [role=alert]", "Address or time", c.refusal)
			a.Fill("dialog", "Address or time", c.from)
		}
		if c.start == "latest" {
			a.See("dialog .previewed", "The group skips 3 unfinished messages.")
		}
		a.destroy("Reset the group", a.q.name, "ResetGroup")
		holds(a.T, "a reset to "+c.start, func() bool { return a.q.group("audit").GetUnfinished() == c.unfinished })
	}
}

func (a actor) changeDelayed() {
	a.Click("[data-figure=Delayed]", "1")
	a.See(browser.TableNamed("Delayed messages")+" tbody th", "3")
	require.Regexp(a.T, `(?m)^\s*3\s`, a.paste("main"))
	a.Click("main", "Reschedule")
	a.Fill("dialog", "Due in", "2h")
	a.finish("Reschedule")
	a.See(browser.TableNamed("Delayed messages"), a.awaitDue(2*time.Hour).UTC().Format(time.TimeOnly))

	a.Click("main", "Cancel the message")
	a.destroy("Remove the message", a.q.name, "CancelDelayed")
	holds(a.T, "no message is delayed", func() bool { return len(a.q.delayed()) == 0 })
}

func (a actor) purgeAndDelete() {
	a.Visit("queues/" + a.q.name)
	holds(a.T, "three messages are left", func() bool { return len(a.q.stored()) == 3 })
	a.Click("main", "Purge")
	a.See("dialog .previewed", "This deletes 3 unfinished messages.")
	a.destroy("Purge all", a.q.name, "PurgeQueue")
	holds(a.T, "the queue is empty", func() bool { return len(a.q.stored()) == 0 })

	a.Click("main", "Delete")
	a.See("dialog .previewed", "This deletes no unfinished message.")
	a.destroy("Delete the queue", a.q.name, "DeleteQueue")
	holds(a.T, "the queue is gone", func() bool {
		left, err := a.q.c.ListQueues(a.T.Context(), a.q.name)
		return err == nil && len(left) == 0
	})
}

// redriveAndPurge works on three reasons, each of which has four dead letters in each of three partitions.
func (a actor) redriveAndPurge() {
	reasons := []string{awkwardText, "timeout", "unreadable"}
	a.q.create(3, nil)
	for partition := range uint32(3) {
		var messages []client.Message
		for i := range 12 {
			messages = append(messages, client.Message{Body: []byte(reasons[i%3])})
		}
		_, err := a.q.c.PublishWith(a.T.Context(), a.q.name, client.PublishOptions{Partition: &partition}, messages...)
		require.NoError(a.T, err)
	}
	for _, d := range a.q.take(36, "") {
		a.q.reject(d, string(d.Body))
	}
	a.Visit("dead/" + a.q.name)
	a.SeeCell("Errors", "-x", "Messages", "12")
	a.Click(browser.TableNamed("Errors"), "-x")
	a.redrive(12)
	a.awaitDead(map[string]int{"timeout": 12, "unreadable": 12})
	for _, d := range a.q.take(12, "") {
		require.Equal(a.T, awkwardText, string(d.Body))
	}

	a.Click(browser.TableNamed("Errors"), "timeout")
	a.Click(".redrive", "Remove permanently")
	a.destroy("Remove permanently", a.q.name, "PurgeDeadLetters")
	a.awaitDead(map[string]int{"unreadable": 12})
	a.Click("main", "Select all errors")
	a.Click(".redrive", "Remove permanently")
	a.destroy("Remove permanently", a.q.name, "PurgeDeadLetters")
	a.awaitDead(nil)
}

// redrive uses a rate at which the fleet needs several steps, and a step ends inside a partition.
func (a actor) redrive(n int) {
	a.Fill(".redrive", "At most", "0")
	a.See(".redrive [role=alert]", "Rate")
	a.SeeDisabled(".redrive", "Redrive")
	a.Fill(".redrive", "At most", "14")
	if a.byCommand {
		a.paste(".redrive")
		return
	}
	a.Click(".redrive", "Redrive")
	a.See(".redrive", fmt.Sprintf("%d of %d", n, n))
}

func (a actor) awaitDead(want map[string]int) {
	a.T.Helper()
	holds(a.T, fmt.Sprint("the dead letters are ", want), func() bool { return maps.Equal(a.q.deadByReason(), want) })
}

// listConsumers has more consumers than the page shows.
func (a actor) listConsumers() {
	for i := range 21 {
		a.q.publish(client.Message{Body: []byte("x")})
		a.q.take(1, fmt.Sprint("consumer-", i))
	}
	a.Visit("queues/" + a.q.name + "?tab=groups")
	require.Contains(a.T, a.paste("section:has([aria-label='Consumers'])"), "consumer-20")
}

// resetOnePartition resets a new group in one of the queue's three partitions.
func (a actor) resetOnePartition() {
	late := &tierqv1.CreateGroupRequest{Queue: a.q.name, Name: "late", Start: &tierqv1.Start{At: "latest"}}
	_, err := a.q.c.PublishWith(a.T.Context(), a.q.name, client.PublishOptions{Partition: new(uint32(2))},
		client.Message{})
	require.NoError(a.T, err)
	_, err = a.q.c.CreateGroup(a.T.Context(), late)
	require.NoError(a.T, err)
	a.SeeCell("Groups", "late", "Backlog", "0")
	a.Click(browser.TableNamed("Groups")+" tr:last-child", "Reset")
	a.Fill("dialog", "Start", "address")
	a.Fill("dialog", "Address or time", "1")
	a.See("dialog [role=alert]", "Partition", "0 to 2", "its own addresses")
	a.Fill("dialog", "Partition", "2")
	a.destroy("Reset the group", a.q.name, "ResetGroup")
	holds(a.T, "only partition 2 is reset", func() bool {
		g := a.q.group("late")
		return g.GetUnfinished() > 0 && g.Unfinished == g.Partitions[2].Unfinished
	})
}

func (a actor) filterEvents() {
	a.Visit("events")
	name := a.Read(".events small a")
	a.Click(".events", name)
	a.See("h1", name)
	require.Contains(a.T, a.paste("main"), name)
}

func (a actor) manageAccess(name string) {
	a.Visit("access")
	a.Click("main", "Create a tenant")
	a.Fill("dialog", "Name", name)
	a.Fill("dialog", "Max queues", "5")
	a.finish("Create the tenant")
	a.Open("access") // The screen would ask again only after some seconds.
	a.Fill("main", "Filter tenants", name)
	a.SeeCell("Tenants", name, "Queues", "0 of 5")
	a.manageToken(name)
	a.Click(browser.TableNamed("Tenants"), "Delete")
	a.destroy("Delete the tenant", name, "DeleteTenant")
	holds(a.T, "the tenant is gone", func() bool {
		all, err := a.q.c.ListTenants(a.T.Context())
		return err == nil && !slices.ContainsFunc(all, func(t *tierqv1.Tenant) bool { return t.Name == name })
	})
}

func (a actor) manageToken(tenant string) {
	tokens := func() []*tierqv1.Token {
		all, err := a.q.c.ListTokens(a.T.Context())
		require.NoError(a.T, err)
		return slices.DeleteFunc(all, func(t *tierqv1.Token) bool { return t.Tenant != tenant })
	}
	a.Click("main", "Create a token")
	a.Fill("dialog", "Tenant", tenant)
	a.Fill("dialog", "Roles", "produce,consume")
	a.Fill("dialog", "Name", "-packer")
	if a.byCommand {
		require.Regexp(a.T, browser.TokenPattern, a.paste("dialog"))
	} else {
		a.Click("dialog", "Create the token")
		require.Regexp(a.T, browser.TokenPattern, a.Read("dialog [role=status] code"))
	}
	holds(a.T, "the token is listed", func() bool { return len(tokens()) == 1 })
	require.Equal(a.T, "-packer", tokens()[0].Name)
	require.ElementsMatch(a.T, []string{"produce", "consume"}, tokens()[0].Roles)

	a.Open("access")
	a.Fill("main", "Filter tenants", tenant)
	a.Click(browser.TableNamed("Tokens"), "Revoke")
	a.destroy("Revoke the token", tenant, "RevokeToken")
	holds(a.T, "the token is gone", func() bool { return len(tokens()) == 0 })
}

// requirePasted checks that a user of the console has pasted each command that the table leaves to that user.
func requirePasted(t *testing.T, heading string, lines []string) {
	t.Helper()
	rows := advised.ReadTable(t)
	for _, s := range advised.Sites(t) {
		if rows[s.String()] == heading {
			assert.True(t, slices.ContainsFunc(lines, s.Matches), "nobody has pasted %s", s)
		}
	}
}
