package queue

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"runtime/debug"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/tierq/tierq/cmd/tierq/internal/cli"
	"github.com/tierq/tierq/internal/definitions"
	"github.com/tierq/tierq/internal/escape"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
)

func applyCommand(a *cli.App) *cobra.Command {
	var path string
	var dryRun, prune bool
	var consent cli.Consent
	c := &cobra.Command{
		Use:   "apply -f FILE",
		Short: "create or update the tenants, queues and groups that a YAML file defines",
		Long: "Create or update the tenants, queues, groups and schedules that a YAML file defines\n" +
			"(docs/use/create.md), and show the changes. An option that the file leaves out keeps its value. The\n" +
			"command checks the whole file before the first change. `tierq export` writes such a file.\n\n" +
			"The command names the queues, groups and schedules that have left the file, and --prune deletes them.\n" +
			"A queue is deleted only if the file has the key `owner`, and has created the queue. If a change would\n" +
			"delete messages, the command warns with their number, and asks first on a terminal.",
		RunE: func(cmd *cobra.Command, _ []string) error {
			limitHeap(a)
			file, err := readDefinitions(cmd.Context(), a, path)
			if err != nil {
				return err
			}
			err = withDefinitions(cmd.Context(), a, func(ctx context.Context, fleet definitions.Fleet) error {
				fleet.Prune = prune
				if dryRun {
					return apply(ctx, a, fleet, file, nil)
				}
				return apply(ctx, a, fleet, file, &consent)
			})
			if summary, refused := listProblems(a, path, err); refused {
				return cli.CheckFailed(summary)
			}
			return err
		},
	}
	c.Flags().StringVarP(&path, "file", "f", "", "YAML `FILE` of definitions; - is standard input")
	c.Flags().BoolVar(&dryRun, "dry-run", false, "check the file and show the changes, but do not apply them")
	c.Flags().BoolVar(&prune, "prune", false, "delete the queues, groups and schedules that have left the file")
	consent.Register(c)
	return c
}

// applyHeapBytes is the soft memory limit of `tierq apply`. It leaves room for the program's code within a total of 256
// MiB. The input limits of package yamlfile keep the live heap near this size, but without a limit Go would let the
// same amount of garbage accumulate on top.
const applyHeapBytes = 180 << 20

func limitHeap(a *cli.App) {
	if a.OwnsProcess && os.Getenv("GOMEMLIMIT") == "" {
		debug.SetMemoryLimit(applyHeapBytes)
	}
}

func readDefinitions(ctx context.Context, a *cli.App, path string) (*definitions.File, error) {
	var raw []byte
	var err error
	switch path {
	case "":
		return nil, cli.Usagef("give -f FILE, or -f - for standard input")
	case "-":
		raw, err = definitions.Format.Read(cli.ContextReader(ctx, a.In))
	default:
		raw, err = definitions.Format.ReadFile(path)
	}
	if cli.IsCancelled(ctx) {
		return nil, cli.Cancelled("nothing was changed")
	}
	if err != nil {
		return nil, cli.Usagef("--file: %v", err)
	}
	file, err := definitions.Parse(raw)
	if summary, refused := listProblems(a, path, err); refused {
		return nil, cli.Usagef("%s", summary)
	}
	return file, err
}

// listProblems prints each problem on stderr if err is a list of problems in the definitions file. It then returns a
// summary for the command's final error, and true. For any other error it returns false.
func listProblems(a *cli.App, path string, err error) (summary string, refused bool) {
	problems, refused := errors.AsType[definitions.Problems](err)
	if !refused {
		return "", false
	}
	if path == "-" {
		path = "standard input"
	}
	for line := range strings.Lines(problems.Error()) {
		a.Note(path + ": " + line)
	}
	return fmt.Sprintf("%s is not applied because of %d problem(s)", path, len(problems)), true
}

// withDefinitions runs f with a definitions.Fleet, which can open a client for any tenant. The clients fail at once if
// no address answers. f as a whole has no time limit unless --timeout is given.
func withDefinitions(ctx context.Context, a *cli.App, f func(context.Context, definitions.Fleet) error) error {
	o, err := a.ClientOptions()
	if err != nil {
		return err
	}
	o.FailFast, o.CallTimeout = true, a.TimeoutOr(time.Minute)
	ctx, cancel := a.TimeoutContext(ctx)
	var clients []*client.Client
	defer func() {
		cancel()
		for _, c := range clients {
			_ = c.Close(ctx) // Close need not wait, because every call has already returned.
		}
	}()
	open := func(tenant string) (*client.Client, error) {
		o.Tenant = tenant
		c, err := client.New(o)
		if err == nil {
			clients = append(clients, c)
		}
		return c, err
	}
	await := func(ctx context.Context, c *client.Client, q *tierqv1.Queue, partitions uint32) error {
		ctx, cancel := context.WithTimeout(ctx, o.CallTimeout)
		defer cancel()
		_, err := awaitGrowth(ctx, a, c, q, partitions)
		return err
	}
	return f(ctx, definitions.Fleet{Client: open, Tenant: a.Tenant, AwaitGrowth: await, Note: a.Note})
}

// applied is the result that `tierq apply` prints. After a failure it lists the changes that were made before the
// failure.
type applied struct {
	DryRun    bool
	Changes   []definitions.Change
	Unchanged int
	Leftovers []definitions.Leftover
}

// writeJSON writes the result as one JSON object. It encodes one change at a time, because a large plan and its whole
// JSON text would not fit into the memory limit together.
func (r applied) writeJSON(to io.Writer) error {
	w := bufio.NewWriter(to)
	fmt.Fprintf(w, `{"dry_run":%t,"changes":[`, r.DryRun)
	for i, c := range r.Changes {
		text, err := json.Marshal(c)
		if err != nil {
			return err
		}
		if i > 0 {
			w.WriteByte(',')
		}
		w.Write(escape.JSON(text))
	}
	leftovers, err := json.Marshal(append([]definitions.Leftover{}, r.Leftovers...))
	if err != nil {
		return err
	}
	fmt.Fprintf(w, `],"unchanged":%d,"not_in_file":%s}`+"\n", r.Unchanged, escape.JSON(leftovers))
	return w.Flush() // Flush also returns the first error of any earlier write.
}

// apply makes a dry run if consent is nil.
func apply(ctx context.Context, a *cli.App, fleet definitions.Fleet, file *definitions.File,
	consent *cli.Consent) error {
	dryRun := consent == nil
	plan, err := definitions.NewPlan(ctx, fleet, file)
	if err != nil {
		return cli.OnCancel(err, "nothing was changed")
	}
	for _, note := range plan.Notes {
		a.Note(note)
	}
	if dryRun {
		for _, text := range plan.Warnings() {
			a.Note("warning: " + text)
		}
	} else if err := consent.Ask(ctx, a, plan.Warnings()...); err != nil {
		return err
	}
	result := applied{DryRun: dryRun, Unchanged: plan.Unchanged, Leftovers: plan.Leftovers}
	done := func(c definitions.Change) {
		if result.Changes = append(result.Changes, c); !a.JSON {
			fmt.Fprint(cli.PlainWriter(a.Out), changeText(c))
		}
	}
	if dryRun {
		// Reuse the plan's slice, so that a large plan is not in memory twice. Appending overwrites only changes that
		// the loop has already read.
		result.Changes = plan.Changes[:0]
		for _, c := range plan.Changes {
			if !c.Interim {
				done(c)
			}
		}
	} else if err = definitions.Apply(ctx, fleet, file, plan, done); err != nil && len(result.Changes) > 0 {
		a.Note(fmt.Sprintf("%d of %d changes were applied: repeat the command to apply the rest",
			len(result.Changes), plan.Len()))
	}
	if a.JSON {
		return cmp.Or(err, result.writeJSON(a.Out))
	}
	if err == nil {
		_, err = fmt.Fprintln(a.Out, result.summary())
	}
	return err
}

func changeText(c definitions.Change) string {
	text := c.Action + " " + c.Subject() + "\n"
	for _, d := range c.Options {
		from := ""
		if d.Old != nil {
			from = cmp.Or(*d.Old, `""`) + " → "
		}
		text += fmt.Sprintf("  %s: %s%s\n", d.Option, from, cmp.Or(d.New, `""`))
	}
	return text
}

func (r applied) summary() string {
	count := map[string]int{}
	for _, c := range r.Changes {
		count[c.Action]++
	}
	format, deleted := "%d created, %d changed, %d unchanged", ", %d deleted"
	if r.DryRun {
		format, deleted = "dry run: %d to create, %d to change, %d unchanged", ", %d to delete"
	}
	text := fmt.Sprintf(format, count[definitions.Create], count[definitions.Update], r.Unchanged)
	if n := count[definitions.Delete]; n > 0 {
		text += fmt.Sprintf(deleted, n)
	}
	return text
}
