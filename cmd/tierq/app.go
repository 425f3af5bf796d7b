package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"runtime/debug"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/tierq/tierq/internal/advice"
	"github.com/tierq/tierq/internal/connection"
	"github.com/tierq/tierq/internal/systemd"
	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/queue/code"
)

// Exit codes; scripts rely on them.
const (
	exitOK          = 0
	exitLocal       = 1
	exitUsage       = 2
	exitUnreachable = 3
	exitRefused     = 4
)

// version is set by the linker for releases: -ldflags "-X main.version=…".
var version = ""

// app is one run of the program.
type app struct {
	line     []string // the arguments, as they were typed
	in       io.Reader
	out, err io.Writer
	// screen is stderr without the filter that err has, for the progress line.
	screen io.Writer
	// outIsTerminal says that a person reads stdout. A pipe or a file gets the bodies of messages as they are.
	outIsTerminal bool
	// hostOutput is nil unless the command runs hosts.
	hostOutput *hostOutput
	// ownsProcess is false in tests, which run commands beside hosts in one process.
	ownsProcess bool
	version     string

	addr    string
	ordered []string // the addresses of addr, beginning with one that answers
	json    bool
	timeout time.Duration
	tenant  string
	tls     tlsFlags
	auth    authFlags
	// began is set when the command line was found right: later errors are not about it.
	began bool
}

const defaultAddr = connection.DefaultAddr

// registerFlags defines the global flags in fs. Their defaults come from the environment.
func (a *app) registerFlags(fs *pflag.FlagSet) {
	env := connection.FromEnv()
	fs.StringVar(&a.addr, "addr", env.Addr, "API addresses of the fleet's hosts, separated by commas (env TIERQ_ADDR)")
	fs.BoolVar(&a.json, "json", false, "print JSON for scripts")
	fs.DurationVar(&a.timeout, "timeout", 0,
		"how long to keep trying (default 10s; 60s for send, shard digest and doctor; no limit for shard check)")
	a.tls.register(fs, env)
	a.auth.register(fs, env)
	fs.StringVar(&a.tenant, "tenant", env.Tenant, "tenant to work in, for an operator's token (env TIERQ_TENANT)")
}

// rootCommand builds the tree of all commands for one run. Each command of the first level needs a place in headings.
func (a *app) rootCommand() *cobra.Command {
	a.version = versionText()
	root := &cobra.Command{
		Use:           "tierq",
		Short:         "TierQ: a replicated message queue",
		Long:          rootHelp,
		Version:       a.version,
		Args:          noUnknownCommand,
		SilenceErrors: true,
		SilenceUsage:  true,
		PersistentPreRunE: func(c *cobra.Command, _ []string) error {
			a.began = true
			if c.Parent() == c.Root() && slices.Contains(hostCommands, c.Name()) {
				a.bufferOutput()
				c.SetContext(a.untilHangup(c.Context()))
			}
			return a.checkFlags(c, a.line)
		},
		RunE: func(c *cobra.Command, _ []string) error { return c.Help() },
	}
	root.SetOut(a.out)
	root.SetFlagErrorFunc(explainFlagError)
	a.registerFlags(root.PersistentFlags())
	root.AddCommand(slices.Concat(
		serverCommands(a),
		queueCommands(a),
		groupCommands(a),
		messageCommands(a),
		accessCommands(a),
		fleetCommands(a, hostJoin(a)),
		shardCommands(a),
		backupCommands(a),
		doctorCommands(a),
		benchCommands(a),
	)...)
	for _, command := range commands {
		root.AddCommand(command(a))
	}
	addCompletionCommand(root)
	a.easeTyping(root)
	addHelp(root)
	return root
}

// commands are the subcommands that describe the program itself, and so belong to no group.
var commands = []func(*app) *cobra.Command{errorsCommand, versionCommand}

func versionText() string {
	if version != "" {
		return version
	}
	if info, ok := debug.ReadBuildInfo(); ok && info.Main.Version != "" {
		return info.Main.Version
	}
	return "devel"
}

// parent makes a command that only has subcommands.
func parent(use, short string, children ...*cobra.Command) *cobra.Command {
	c := &cobra.Command{Use: use, Short: short, Args: noUnknownCommand, RunE: func(c *cobra.Command, _ []string) error {
		var names []string
		for _, k := range children {
			names = append(names, listedName(k))
		}
		return usagef("%s needs a command: %s", c.CommandPath(), strings.Join(names, ", "))
	}}
	c.AddCommand(children...)
	return c
}

// usageError is a command line that cannot be meant.
type usageError struct{ text string }

func (e *usageError) Error() string { return e.text }

func usagef(format string, args ...any) error { return &usageError{fmt.Sprintf(format, args...)} }

// checkError is a check that did not hold; what is wrong has been printed.
type checkError struct{ text string }

func (e *checkError) Error() string { return e.text }

func checkFailed(text string) error { return &checkError{text} }

func checkFailedf(format string, args ...any) error { return checkFailed(fmt.Sprintf(format, args...)) }

// errorContext returns what this package has attached to a refusal, ready to append to the refusal's line: the tenant
// in which the command failed, and the hosts that are unhealthy. It returns "" if nothing is attached.
func errorContext(err error) (suffix string) {
	if in, ok := errors.AsType[*tenantError](err); ok {
		suffix += " (in tenant " + in.tenant + ")"
	}
	if troubled, ok := errors.AsType[*troubledError](err); ok {
		suffix += " (" + troubled.hosts + ")"
	}
	return suffix
}

// exit prints the error of a command, if any, and returns the exit code.
func (a *app) exit(c *cobra.Command, err error) int {
	if err == nil {
		return exitOK
	}
	line, exit := a.explain(c, err)
	if systemd.IsJournal(a.screen) {
		fmt.Fprint(a.err, systemd.ErrorPrefix)
	}
	a.complain(line)
	return exit
}

// explain returns the line and the exit code for the error of a command.
func (a *app) explain(c *cobra.Command, err error) (line string, exit int) {
	var refused *code.Error
	var usage *usageError
	var check *checkError
	switch {
	case errors.As(err, &refused):
		line = a.reword(c, refused.Code, errorLine(refused)) + errorContext(err)
		if isOutage(err) {
			return line, exitUnreachable
		}
		return line, exitOf(refused)
	case errors.As(err, &check):
		return check.Error(), exitRefused
	case errors.As(err, &usage) || !a.began:
		return err.Error() + ": see `" + c.CommandPath() + " --help`", exitUsage
	}
	return err.Error(), exitLocal
}

// complain prints one line on stderr. The commands that the line advises get the tenant that this command has named.
func (a *app) complain(text string) {
	text = connection.ForFlags(advice.Within(a.tenant, text))
	fmt.Fprintln(a.err, "tierq: "+strings.Join(strings.Fields(text), " "))
}

// errorLine says what happened and what to do. A text with a colon in it names its own remedy, as the registry's do.
func errorLine(e *code.Error) string {
	line, text := e.Code.String()+": ", e.Text
	if rest, ok := strings.CutPrefix(text, e.Code.String()); ok { // a host that quotes the code too
		_, text, _ = strings.Cut(rest, ": ")
	}
	switch fix := e.Code.Info().Text; {
	case text == "":
		line += fix
	case strings.Contains(text, ": "):
		line += text
	default:
		line += text + ": " + fix
	}
	if e.Effect == code.EffectMaybe && e.Code != code.QuorumLost {
		line += " (it may have taken effect)"
	}
	return line
}

func exitOf(e *code.Error) int {
	switch {
	case isUnreachable(e):
		return exitUnreachable
	case e.Code == code.InvalidName || e.Code == code.InvalidArgument:
		return exitUsage
	}
	return exitRefused
}

// isUnreachable reports whether e means that the call got no answer from the fleet, as opposed to a refusal.
func isUnreachable(e *code.Error) bool {
	switch e.Code {
	case code.Unavailable, code.DeadlineExceeded, code.QuorumLost, code.Cancelled:
		return true
	case code.Malformed:
		return true // no TierQ host at that address
	}
	return false
}

// options are what every client of this program starts from.
func (a *app) options() (client.Options, error) {
	s := a.connection()
	o := client.Options{Addrs: s.Addrs(), RefreshEvery: -1, CallTimeout: a.tryFor(10 * time.Second)}
	var err error
	if o.TLS, err = s.OpenTLS(flagNames); err != nil {
		return o, usagef("%v", err)
	}
	if err := a.readCredentials(); err != nil {
		return o, err
	}
	o.Token, o.TokenSource, o.Tenant = *a.auth.text, s.Renewal(*a.auth.text), s.Tenant
	o.EnsureDefaults()
	if err = o.Validate(); err != nil {
		return o, usagef("--addr: %v", err)
	}
	o.Addrs = a.orderAddresses(o)
	return o, nil
}

func (a *app) tryFor(d time.Duration) time.Duration {
	if a.timeout > 0 {
		return a.timeout
	}
	return d
}

// calling makes a command's function of one that needs a client.
func (a *app) calling(f func(context.Context, *client.Client, []string) error) func(*cobra.Command, []string) error {
	return func(cmd *cobra.Command, args []string) error {
		return a.withClient(cmd.Context(), func(ctx context.Context, c *client.Client) error { return f(ctx, c, args) })
	}
}

// withClient runs f with a client that gives up as soon as no address answers, within --timeout.
func (a *app) withClient(ctx context.Context, f func(context.Context, *client.Client) error) error {
	return a.withClientFor(ctx, 10*time.Second, f)
}

// withClientFor is withClient with another default for --timeout.
func (a *app) withClientFor(ctx context.Context, d time.Duration, f func(context.Context, *client.Client) error) error {
	ctx, cancel := context.WithTimeout(ctx, a.tryFor(d))
	defer cancel()
	return a.failingFast(ctx, f)
}

// failingFast runs f with a client that gives up as soon as no address answers.
func (a *app) failingFast(ctx context.Context, f func(context.Context, *client.Client) error) error {
	o, err := a.options()
	if err != nil {
		return err
	}
	o.FailFast = true
	return withTrouble(ctx, o, withOptions(ctx, o, f))
}

func withOptions(ctx context.Context, o client.Options, f func(context.Context, *client.Client) error) error {
	c, err := client.New(o)
	if err != nil {
		return err
	}
	defer func() {
		done, cancel := context.WithCancel(context.Background())
		cancel() // what is to be answered has been waited for
		_ = c.Close(done)
	}()
	return f(ctx, c)
}

// queueArgs checks that a command's first argument names a queue.
func queueArgs(_ *cobra.Command, args []string) error { return checkName("queue", args[0]) }

// groupArgs is queueArgs for a command whose second argument names a group.
func groupArgs(_ *cobra.Command, args []string) error { return checkNames(args[0], args[1]) }

// checkName refuses what no fleet would take, before asking one.
func checkName(what, name string) error {
	if !queue.ValidName(name) {
		return usagef("%s name %q: names are 1 to %d characters of A-Z a-z 0-9 . _ - and do not begin with . or $",
			what, name, queue.MaxNameBytes)
	}
	return nil
}

// checkGroup is checkName for a group, of which the default one has a name that nobody can create.
func checkGroup(name string) error {
	if name == "" || name == queue.DefaultGroup {
		return nil
	}
	return checkName("group", name)
}
