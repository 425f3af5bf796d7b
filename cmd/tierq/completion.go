package main

import (
	"cmp"
	"context"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/tierq/tierq/internal/definitions"
	"github.com/tierq/tierq/queue/client"
)

// completionTimeout is how long a tab key waits for the fleet.
const completionTimeout = time.Second

// shellSetup is the line that turns completion on in each shell.
var shellSetup = map[string]string{
	"bash":       "Add `source <(tierq completion bash)` to ~/.bashrc. The script needs the package bash-completion.",
	"zsh":        "Add `source <(tierq completion zsh)` to ~/.zshrc, after compinit.",
	"fish":       "Add `tierq completion fish | source` to ~/.config/fish/config.fish.",
	"powershell": "Add `tierq completion powershell | Out-String | Invoke-Expression` to the profile.",
}

// addCompletionCommand adds cobra's `completion`, which writes to the output that root has now.
func addCompletionCommand(root *cobra.Command) {
	root.InitDefaultCompletionCmd()
	c, _, _ := root.Find([]string{"completion"})
	c.Short = "print a shell completion script"
	c.Long = "Print the completion script for a shell. The script completes commands and flags. It also asks the\n" +
		"fleet for the names of queues, groups, schedules and tenants, and offers no names if no host answers\n" +
		"within a second."
	c.Args, c.RunE = noUnknownCommand, func(c *cobra.Command, _ []string) error { return c.Help() }
	for _, shell := range c.Commands() {
		shell.Short, shell.Long = "print the completion script for "+shell.Name(), shellSetup[shell.Name()]
	}
}

// flagWords are the values of the flags that take one of a few words.
var flagWords = withOptionWords(map[string][]string{
	"hold":   {"key", "group"},
	"missed": definitions.MissedWords,
	"output": {"body", "json"},
	"state":  {"ready", "in-flight", "retrying", "delayed", "blocked", "dead", "finished"},
	"start":  {"earliest", "latest"},
	"role":   {"produce", "consume", "admin", "operator", "backup"},
	"log":    {"debug", "info", "warn", "error"},
})

// A nameLister asks the fleet for names. args are the arguments that were typed before.
type nameLister func(ctx context.Context, c *client.Client, args []string) ([]string, error)

// nameListers are found by the name of a flag, or by the placeholder of an argument in lower case.
var nameListers = map[string]nameLister{
	"queue": listQueueNames, "dead-letter-queue": listQueueNames,
	"group": listGroupNames, "tenant": listTenantNames, "schedule": listScheduleNames,
}

func listQueueNames(ctx context.Context, c *client.Client, _ []string) ([]string, error) {
	return namesOf(c.ListQueues(ctx, ""))
}

func listGroupNames(ctx context.Context, c *client.Client, args []string) ([]string, error) {
	if len(args) == 0 {
		return nil, nil
	}
	q, err := c.DescribeQueue(ctx, args[0]) // Any role may describe, but not list groups.
	return namesOf(q.GetGroups(), err)
}

func listTenantNames(ctx context.Context, c *client.Client, _ []string) ([]string, error) {
	return namesOf(c.ListTenants(ctx))
}

func namesOf[T interface{ GetName() string }](items []T, err error) ([]string, error) {
	var names []string
	for _, item := range items {
		names = append(names, item.GetName())
	}
	return names, err
}

// addCompletions completes the flags of c by their names, and its arguments by their placeholders in c.Use.
func (a *app) addCompletions(c *cobra.Command) {
	add := func(f *pflag.Flag) {
		// Registering fails only if the flag has a completion already, which then stays.
		if words := flagWords[f.Name]; words != nil {
			_ = c.RegisterFlagCompletionFunc(f.Name, cobra.FixedCompletions(words, cobra.ShellCompDirectiveNoFileComp))
		} else if nameListers[f.Name] != nil {
			_ = c.RegisterFlagCompletionFunc(f.Name, a.completeNames(f.Name))
		}
	}
	// Cobra keeps the completions of flags, and with them all commands, for as long as the process runs.
	if slices.Contains(a.line, cobra.ShellCompRequestCmd) || slices.Contains(a.line, cobra.ShellCompNoDescRequestCmd) {
		c.Flags().VisitAll(add)
		c.PersistentFlags().VisitAll(add)
	}
	if c.HasSubCommands() || c.ValidArgsFunction != nil || c.ValidArgs != nil {
		return
	}
	c.ValidArgsFunction = func(c *cobra.Command, args []string, typed string) ([]string, cobra.ShellCompDirective) {
		if placed, err := placeGroup(c, args); err == nil {
			args = placed
		}
		what := placeholder(c, len(args))
		if strings.HasSuffix(what, "dir") || what == "path" || what == "file" {
			return nil, cobra.ShellCompDirectiveDefault
		}
		if nameListers[what] == nil || c.Name() == "create" && what == c.Parent().Name() { // a new name
			return nil, cobra.ShellCompDirectiveNoFileComp
		}
		names, directive := a.completeNames(what)(c, args, typed)
		if strings.HasSuffix(c.Use, "...] DIR") { // The word may also be the directory.
			directive = cobra.ShellCompDirectiveDefault
		}
		return names, directive
	}
}

// placeholder returns what argument i of c is: "queue" for QUEUE[/PARTITION], and for the NAME of `queue delete`.
func placeholder(c *cobra.Command, i int) string {
	for at, word := range argumentsOf(c) {
		if at < i && !strings.Contains(word, "...") {
			continue
		}
		word, _, _ = strings.Cut(strings.Trim(word, "[]."), "[")
		if word == "NAME" {
			return c.Parent().Name()
		}
		return strings.ToLower(word)
	}
	return ""
}

// completeNames offers the names that begin with what is typed. It prints nothing, whatever goes wrong.
func (a *app) completeNames(what string) cobra.CompletionFunc {
	return func(cmd *cobra.Command, args []string, typed string) ([]string, cobra.ShellCompDirective) {
		quiet := *a
		quiet.err = io.Discard
		if len(args) > 0 && placeholder(cmd, 0) == "queue" {
			tenant, name := splitTenant(cmd, args[0])
			quiet.tenant, args = cmp.Or(tenant, a.tenant), []string{name}
		}
		ofQueue, prefix := strings.HasSuffix(what, "queue"), ""
		if tenant, name := splitTenant(cmd, typed); ofQueue && tenant != "" {
			quiet.tenant, prefix, typed = tenant, tenant+"/", name
		}
		var names []string
		directive := cobra.ShellCompDirectiveNoFileComp
		ask := func(ctx context.Context, c *client.Client) error {
			found, err := nameListers[what](ctx, c, args)
			names = offer(found, prefix, typed, "")
			if err == nil && len(names) == 0 && ofQueue && quiet.tenant == "" {
				found, err = listTenantNames(ctx, c, nil) // Only an operator gets them.
				if names = offer(found, "", typed, "/"); len(names) > 0 {
					directive |= cobra.ShellCompDirectiveNoSpace
				}
			}
			return err
		}
		_ = quiet.withClientFor(cmd.Context(), completionTimeout, ask)
		return names, directive
	}
}

// offer returns the names that begin with typed, between before and after. Some shells evaluate what they are offered,
// so only valid names get there.
func offer(names []string, before, typed, after string) (offered []string) {
	for _, name := range names {
		if strings.HasPrefix(name, typed) && checkName("", name) == nil {
			offered = append(offered, before+name+after)
		}
	}
	return offered
}
