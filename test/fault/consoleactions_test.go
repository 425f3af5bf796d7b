//go:build linux

package fault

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
	"github.com/stretchr/testify/require"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
)

// Texts that a shell would change if the page quoted them wrongly. A field of one line takes only the first.
const (
	awkwardLine = `-x 'a' "b" $(echo c) ` + "`echo d`" + ` $HOME \n !1 *,é`
	awkwardText = awkwardLine + "\n\tnext line"
)

// TestConsoleActions takes every action twice: by its button, and by the command that the page shows for it. Both must
// have the same effect.
func TestConsoleActions(t *testing.T) {
	needsBrowser(t)
	t.Parallel()
	f := newFleet(t, 2, 1)
	for _, way := range []string{"button", "command"} {
		t.Run(way, func(t *testing.T) {
			t.Parallel()
			q := backstage{t, f.client(client.Options{}), "-by-" + way} // The name looks like a flag.
			a := actor{newBrowser(t, f.host(1)), q, way == "command", new([]string)}
			a.open("queues")
			a.createQueue()
			a.send()
			a.explain()
			a.steerQueue()
			a.steerGroup()
			a.changeDelayed()
			a.purgeAndDelete()
			a.q.name += "-wide"
			a.redriveAndPurge()
			a.listConsumers()
			a.filterEvents()
			a.manageAccess("tenant-" + way)
			if a.byCommand {
				requirePasted(t, *a.pasted)
			}
		})
	}
}

// actor is a user who presses the page's buttons, or one who pastes its commands into a shell.
type actor struct {
	*browser
	q         backstage
	byCommand bool
	pasted    *[]string
}

// paste runs the command that the page shows within scope, and returns its output.
func (a actor) paste(scope string) string {
	a.t.Helper()
	line, bin := a.read(scope+" .command code"), a.t.TempDir()
	program, err := filepath.Abs(tierq(a.t))
	require.NoError(a.t, err)
	require.NoError(a.t, os.Symlink(program, filepath.Join(bin, "tierq")))
	ctx, cancel := context.WithTimeout(a.t.Context(), cliTime)
	defer cancel()
	cmd := exec.CommandContext(ctx, "bash", "-c", line)
	cmd.Dir, cmd.Env = bin, []string{"PATH=" + bin, "HOME=" + bin}
	out, err := cmd.CombinedOutput()
	require.NoError(a.t, err, "%s\n%s", line, out)
	*a.pasted = append(*a.pasted, line)
	return string(out)
}

// finish carries out the action of the open dialog.
func (a actor) finish(button string) {
	a.t.Helper()
	if !a.byCommand {
		a.submit(button)
		return
	}
	a.paste("dialog")
	a.press(kb.Escape)
	a.seeNone("dialog")
}

// destroy is finish for a dialog that asks for a name. Nothing may be sent before the name is right.
func (a actor) destroy(button, name, method string) {
	a.t.Helper()
	sent := func() int {
		calls, _ := a.record.traffic()
		return strings.Count(strings.Join(calls, " "), method)
	}
	before := sent()
	a.seeDisabled("dialog", button)
	a.fill("dialog", "Type", name+"x")
	a.press(kb.Enter)
	a.seeDisabled("dialog", button)
	a.fill("dialog", "Type", name)
	require.Equal(a.t, before, sent(), "a wrong name has started %s", method)
	a.finish(button)
	require.Equal(a.t, !a.byCommand, sent() > before, "the page has called %s", method)
}

func (a actor) createQueue() {
	a.click("main", "Create a queue")
	a.fill("dialog", "Name", a.q.name)
	a.fill("dialog", "Partitions", "many")
	a.see("dialog [role=alert]", "Partitions", "whole number")
	a.seeDisabled("dialog", "Create the queue")
	a.fill("dialog", "Partitions", "")
	a.fill("dialog", "Order", "key")
	a.click("dialog", "More options")
	a.fill("dialog", "Most messages", "1,000")
	a.finish("Create the queue")
	a.visit("queues/" + a.q.name)
	a.see("main", "in order by key")
	require.Equal(a.t, tierqv1.Ordering_ORDERING_KEY, a.q.options().Ordering)
	require.EqualValues(a.t, 1000, a.q.options().MaxMessages)
}

// send leaves message 1 with a consumer, message 2 behind it, and message 3 delayed.
func (a actor) send() {
	a.click("main", "Send a message")
	a.fill("dialog", "Body", awkwardText)
	a.fill("dialog", "Key", awkwardLine)
	a.fill("dialog", "Headers", "first="+awkwardLine+"\nsecond=a=b")
	a.finish("Send")
	d := a.q.take(1, "packer")[0]
	require.Equal(a.t, awkwardText, string(d.Body))
	require.Equal(a.t, awkwardLine, string(d.Key))
	require.Equal(a.t,
		[]client.Header{{Name: "first", Value: []byte(awkwardLine)}, {Name: "second", Value: []byte("a=b")}}, d.Headers)
	a.q.publish(client.Message{Key: d.Key, Body: []byte("second")})

	a.click("main", "Send a message")
	a.fill("dialog", "Delay", "soon")
	a.see("dialog [role=alert]", "Delay", "30s")
	a.seeDisabled("dialog", "Send")
	a.fill("dialog", "Delay", "1d")
	a.finish("Send")
	a.awaitDue(24 * time.Hour)

	a.click(tableNamed("Messages"), "2")
	a.seeExactly(".detail pre", "second")
	require.Contains(a.t, a.paste(".detail"), "second")
}

// awaitDue waits until the only delayed message is due in about so long, and returns its time.
func (a actor) awaitDue(in time.Duration) (due time.Time) {
	a.t.Helper()
	holds(a.t, fmt.Sprint("one message is due in ", in), func() bool {
		if list := a.q.delayed(); len(list) == 1 {
			due = time.UnixMilli(int64(list[0].VisibleUnixMs))
		}
		return due.Sub(time.Now().Add(in)).Abs() < 10*time.Minute
	})
	return due
}

func (a actor) explain() {
	const scope = "section:has([aria-label='What to explain'])"
	a.fill(scope, "What to explain", "the address")
	a.fill(scope, "the address", "2")
	a.click(scope, "Explain")
	a.see(".chain", "Message 2", "Message 1", "packer")
	require.Contains(a.t, a.paste(scope), a.verdict(&tierqv1.ExplainGroupRequest{Address: 2}))

	a.fill(scope, "What to explain", "the key")
	a.fill(scope, "the key", awkwardLine)
	a.click(scope, "Explain")
	a.see(".chain li:only-child", "Message 1", "packer")
	require.Contains(a.t, a.paste(scope), "packer")
	a.seeCell("Consumers", "packer", "Group", "$default")

	a.click("main", "Compare the replicas")
	require.Contains(a.t, a.paste("details"), "equal")
}

func (a actor) verdict(req *tierqv1.ExplainGroupRequest) string {
	req.Queue = a.q.name
	answer, err := a.q.c.ExplainGroup(a.t.Context(), req)
	require.NoError(a.t, err)
	require.NotEmpty(a.t, answer.Verdict)
	a.see(".chain li", answer.Verdict)
	return answer.Verdict
}

func (a actor) steerQueue() {
	a.click("main", "Configure")
	a.fill("dialog", "Largest body", "4096")
	a.finish("Save the options")
	holds(a.t, "the new limit", func() bool { return a.q.options().MaxBodyBytes == 4096 })
	require.EqualValues(a.t, 1000, a.q.options().MaxMessages, "the other options stay")
	for _, verb := range []string{"Pause", "Resume"} {
		a.click("main", verb+" deliveries")
		a.finish(verb + " deliveries")
		holds(a.t, verb, func() bool { return a.q.options().Paused == (verb == "Pause") })
	}
}

func (a actor) steerGroup() {
	groups := tableNamed("Groups")
	config := func() *tierqv1.GroupConfig { return a.q.group("$default").GetConfig() }
	a.click(groups, "Configure")
	a.fill("dialog", "Lease", "1m30s")
	a.fill("dialog", "Attempts", "7")
	a.finish("Save the policy")
	holds(a.t, "the new policy", func() bool { return config().LeaseMs == 90_000 && config().MaxAttempts == 7 })
	for _, verb := range []string{"Pause", "Resume"} {
		a.click(groups, verb)
		a.finish(verb + " the group")
		holds(a.t, verb, func() bool { return config().Paused == (verb == "Pause") })
	}

	a.click("main", "Create a group")
	a.fill("dialog", "Name", "audit")
	a.fill("dialog", "Start", "latest")
	a.finish("Create the group")
	a.seeCell("Groups", "audit", "Unfinished", "0")
	a.seeExactly(groups+" tbody th", "$default", "audit")
	a.click(groups+" tr:last-child", "Delete")
	a.destroy("Delete the group", a.q.name, "DeleteGroup")
	holds(a.t, "the group is gone", func() bool { return a.q.group("audit") == nil })
}

func (a actor) changeDelayed() {
	a.click("[data-figure=Delayed]", "1")
	a.see(tableNamed("Delayed messages")+" tbody th", "3")
	require.Regexp(a.t, `(?m)^\s*3\s`, a.paste("main"))
	a.click("main", "Reschedule")
	a.fill("dialog", "Due in", "2h")
	a.finish("Reschedule")
	a.see(tableNamed("Delayed messages"), a.awaitDue(2*time.Hour).UTC().Format(time.TimeOnly))

	a.click("main", "Cancel the message")
	a.destroy("Remove the message", a.q.name, "CancelDelayed")
	holds(a.t, "no message is delayed", func() bool { return len(a.q.delayed()) == 0 })
}

func (a actor) purgeAndDelete() {
	a.visit("queues/" + a.q.name)
	holds(a.t, "two messages are left", func() bool { return len(a.q.stored()) == 2 })
	a.click("main", "Purge")
	a.destroy("Purge all", a.q.name, "PurgeQueue")
	holds(a.t, "the queue is empty", func() bool { return len(a.q.stored()) == 0 })

	a.click("main", "Delete")
	a.destroy("Delete the queue", a.q.name, "DeleteQueue")
	holds(a.t, "the queue is gone", func() bool {
		left, err := a.q.c.ListQueues(a.t.Context(), a.q.name)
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
		_, err := a.q.c.PublishWith(a.t.Context(), a.q.name, client.PublishOptions{Partition: &partition}, messages...)
		require.NoError(a.t, err)
	}
	for _, d := range a.q.take(36, "") {
		a.q.reject(d, string(d.Body))
	}
	a.visit("dead/" + a.q.name)
	a.seeCell("Reasons", "-x", "Messages", "12")
	a.click(tableNamed("Reasons"), "-x")
	a.redrive(12)
	a.awaitDead(map[string]int{"timeout": 12, "unreadable": 12})
	for _, d := range a.q.take(12, "") {
		require.Equal(a.t, awkwardText, string(d.Body))
	}

	a.click(tableNamed("Reasons"), "timeout")
	a.click("main", "Remove for good")
	a.destroy("Remove for good", a.q.name, "PurgeDeadLetters")
	a.awaitDead(map[string]int{"unreadable": 12})
	a.click("main", "Take all reasons")
	a.click("main", "Remove for good")
	a.destroy("Remove for good", a.q.name, "PurgeDeadLetters")
	a.awaitDead(nil)
}

// redrive uses a rate at which the page needs several calls, and a call ends inside a partition.
func (a actor) redrive(n int) {
	a.fill(".redrive", "At most", "0")
	a.see(".redrive [role=alert]", "Rate")
	a.seeDisabled(".redrive", "Send again")
	a.fill(".redrive", "At most", "14")
	if a.byCommand {
		a.paste(".redrive")
		return
	}
	a.click(".redrive", "Send again")
	a.see(".redrive", fmt.Sprintf("%d of %d", n, n))
}

func (a actor) awaitDead(want map[string]int) {
	a.t.Helper()
	holds(a.t, fmt.Sprint("the dead letters are ", want), func() bool { return maps.Equal(a.q.deadByReason(), want) })
}

// listConsumers has more consumers than the page shows.
func (a actor) listConsumers() {
	for i := range 21 {
		a.q.publish(client.Message{Body: []byte("x")})
		a.q.take(1, fmt.Sprint("consumer-", i))
	}
	a.visit("queues/" + a.q.name)
	require.Contains(a.t, a.paste("section:has([aria-label='Consumers'])"), "consumer-20")
}

func (a actor) filterEvents() {
	a.visit("events")
	name := a.read(".events small a")
	a.click(".events", name)
	a.see("h1", name)
	require.Contains(a.t, a.paste("main"), name)
}

func (a actor) manageAccess(name string) {
	a.visit("access")
	a.click("main", "Create a tenant")
	a.fill("dialog", "Name", name)
	a.fill("dialog", "Queues", "5")
	a.finish("Create the tenant")
	a.open("access") // The screen would ask again only after some seconds.
	a.fill("main", "Filter tenants", name)
	a.seeCell("Tenants", name, "Queues", "0 of 5")
	a.manageToken(name)
	a.click(tableNamed("Tenants"), "Delete")
	a.destroy("Delete the tenant", name, "DeleteTenant")
	holds(a.t, "the tenant is gone", func() bool {
		all, err := a.q.c.ListTenants(a.t.Context())
		return err == nil && !slices.ContainsFunc(all, func(t *tierqv1.Tenant) bool { return t.Name == name })
	})
}

func (a actor) manageToken(tenant string) {
	tokens := func() []*tierqv1.Token {
		all, err := a.q.c.ListTokens(a.t.Context())
		require.NoError(a.t, err)
		return slices.DeleteFunc(all, func(t *tierqv1.Token) bool { return t.Tenant != tenant })
	}
	a.click("main", "Create a token")
	a.fill("dialog", "Tenant", tenant)
	a.fill("dialog", "Roles", "produce,consume")
	a.fill("dialog", "Name", "-packer")
	if a.byCommand {
		require.Regexp(a.t, tokenPattern, a.paste("dialog"))
	} else {
		a.click("dialog", "Create the token")
		require.Regexp(a.t, tokenPattern, a.read("dialog [role=status] code"))
	}
	holds(a.t, "the token is listed", func() bool { return len(tokens()) == 1 })
	require.Equal(a.t, "-packer", tokens()[0].Name)
	require.ElementsMatch(a.t, []string{"produce", "consume"}, tokens()[0].Roles)

	a.open("access")
	a.fill("main", "Filter tenants", tenant)
	a.click(tableNamed("Tokens"), "Revoke")
	a.destroy("Revoke the token", tenant, "RevokeToken")
	holds(a.t, "the token is gone", func() bool { return len(tokens()) == 0 })
}
