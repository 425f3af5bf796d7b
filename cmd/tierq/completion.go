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

	"github.com/tierq/tierq/cmd/tierq/internal/cli"
	"github.com/tierq/tierq/cmd/tierq/internal/cmdline"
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
	c.Args, c.RunE = cmdline.NoUnknownCommand, func(c *cobra.Command, _ []string) error { return c.Help() }
	for _, shell := range c.Commands() {
		shell.Short, shell.Long = "print the completion script for "+shell.Name(), shellSetup[shell.Name()]
	}
}

// A nameLister asks the fleet for names. args are the arguments that were typed before.
type nameLister func(ctx context.Context, c *client.Client, args []string) ([]string, error)

// nameListers are found by the name of a flag, or by the placeholder of an argument in lower case.
var nameListers = map[string]nameLister{
	"queue": listQueueNames, "dead-letter-queue": listQueueNames, "to-queue": listQueueNames,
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
func addCompletions(a *cli.App, c *cobra.Command) {
	add := func(f *pflag.Flag) {
		// Registering fails only if the flag has a completion already, which then stays.
		if words := cmdline.FlagWords[f.Name]; words != nil {
			_ = c.RegisterFlagCompletionFunc(f.Name, cobra.FixedCompletions(words, cobra.ShellCompDirectiveNoFileComp))
		} else if nameListers[f.Name] != nil {
			_ = c.RegisterFlagCompletionFunc(f.Name, completeNames(a, f.Name))
		}
	}
	// Cobra keeps the completions of flags, and with them all commands, for as long as the process runs.
	if slices.Contains(a.Args, cobra.ShellCompRequestCmd) || slices.Contains(a.Args, cobra.ShellCompNoDescRequestCmd) {
		c.Flags().VisitAll(add)
		c.PersistentFlags().VisitAll(add)
	}
	if c.HasSubCommands() || c.ValidArgsFunction != nil || c.ValidArgs != nil {
		return
	}
	c.ValidArgsFunction = func(c *cobra.Command, args []string, typed string) ([]string, cobra.ShellCompDirective) {
		if placed, err := cmdline.PlaceGroup(c, args); err == nil {
			args = placed
		}
		what := cmdline.Placeholder(c, len(args))
		if strings.HasSuffix(what, "dir") || what == "path" || what == "file" {
			return nil, cobra.ShellCompDirectiveDefault
		}
		if nameListers[what] == nil || c.Name() == "create" && what == c.Parent().Name() { // a new name
			return nil, cobra.ShellCompDirectiveNoFileComp
		}
		names, directive := completeNames(a, what)(c, args, typed)
		if strings.HasSuffix(c.Use, "...] DIR") { // The word may also be the directory.
			directive = cobra.ShellCompDirectiveDefault
		}
		return names, directive
	}
}

// completeNames offers the names that begin with what is typed. It prints nothing, whatever goes wrong.
func completeNames(a *cli.App, what string) cobra.CompletionFunc {
	return func(cmd *cobra.Command, args []string, typed string) ([]string, cobra.ShellCompDirective) {
		quiet := *a
		quiet.Err = io.Discard
		if len(args) > 0 && cmdline.Placeholder(cmd, 0) == "queue" {
			tenant, name := cmdline.SplitTenant(cmd, args[0])
			quiet.Tenant, args = cmp.Or(tenant, a.Tenant), []string{name}
		}
		ofQueue, prefix := strings.HasSuffix(what, "queue"), ""
		if tenant, name := cmdline.SplitTenant(cmd, typed); ofQueue && tenant != "" {
			quiet.Tenant, prefix, typed = tenant, tenant+"/", name
		}
		var names []string
		directive := cobra.ShellCompDirectiveNoFileComp
		ask := func(ctx context.Context, c *client.Client) error {
			found, err := nameListers[what](ctx, c, args)
			names = offer(found, prefix, typed, "")
			if err == nil && len(names) == 0 && ofQueue && quiet.Tenant == "" {
				found, err = listTenantNames(ctx, c, nil) // Only an operator gets them.
				if names = offer(found, "", typed, "/"); len(names) > 0 {
					directive |= cobra.ShellCompDirectiveNoSpace
				}
			}
			return err
		}
		_ = quiet.WithClientFor(cmd.Context(), completionTimeout, ask)
		return names, directive
	}
}

// offer returns the names that begin with typed, between before and after. Some shells evaluate what they are offered,
// so only valid names get there.
func offer(names []string, before, typed, after string) (offered []string) {
	for _, name := range names {
		if strings.HasPrefix(name, typed) && cli.CheckName("", name) == nil {
			offered = append(offered, before+name+after)
		}
	}
	return offered
}

func listScheduleNames(ctx context.Context, c *client.Client, args []string) ([]string, error) {
	if len(args) == 0 {
		return nil, nil
	}
	return namesOf(c.ListSchedules(ctx, args[0]))
}
