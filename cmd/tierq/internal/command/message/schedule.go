package message

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/tierq/tierq/cmd/tierq/internal/cli"
	"github.com/tierq/tierq/cmd/tierq/internal/cmdline"
	"github.com/tierq/tierq/cmd/tierq/internal/view"
	"github.com/tierq/tierq/internal/definitions"
	"github.com/tierq/tierq/internal/timetable"
	"github.com/tierq/tierq/node/api"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
)

func scheduleCommand(a *cli.App) *cobra.Command {
	return cmdline.Parent("schedule",
		"manage schedules, which publish a message by a cron expression or at an interval",
		scheduleCreate(a), schedulePut(a), scheduleList(a), scheduleDescribe(a),
		scheduleSwitch(a, "pause", "pause a schedule; runs that fall into the pause are skipped",
			(*client.Client).PauseSchedule),
		scheduleSwitch(a, "resume", "resume a paused schedule, starting with its next run from now",
			(*client.Client).ResumeSchedule),
		scheduleRun(a), scheduleDelete(a))
}

// scheduleArgs is a cobra Args function that validates the names in the arguments QUEUE SCHEDULE.
func scheduleArgs(c *cobra.Command, args []string) error {
	if err := cli.QueueArgs(c, args); err != nil {
		return err
	}
	return cli.CheckName("schedule", args[1])
}

type scheduleFlags struct {
	spec       tierqv1.ScheduleSpec
	every, ttl time.Duration
	missed     string
	headers    []string
}

const scheduleHelp = `A schedule publishes one message at each scheduled run of --cron or --every. The message's key
is the schedule's name. The message also gets the headers tierq-schedule and tierq-scheduled-unix-ms.

Without key order, the messages go to partition 0. If that separates them from the per-key limits or
holds of their key, the command warns, and asks first on a terminal.`

func scheduleCreate(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use:   "create QUEUE SCHEDULE",
		Short: "create a schedule; an existing schedule stays as it is",
		Long: "Create a schedule. If the same schedule exists already, the command succeeds and changes nothing.\n" +
			"If a different schedule has this name, the command refuses; `tierq schedule put` replaces it.\n\n" +
			scheduleHelp,
	}
	return withScheduleFlags(a, c, createSchedule)
}

func schedulePut(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use:   "put QUEUE SCHEDULE",
		Short: "create a schedule, or replace it",
		Long: "Create a schedule, or replace the whole schedule of this name. A paused schedule stays paused.\n" +
			"After a change of --cron, --every or --zone, the next run is computed from now.\n\n" + scheduleHelp,
	}
	return withScheduleFlags(a, c, (*client.Client).PutSchedule)
}

// createSchedule stores a schedule unless one with that name exists. An identical schedule counts as success, and a
// different one is an error. The API has no conditional put, so the function looks the name up first.
func createSchedule(c *client.Client, ctx context.Context,
	req *tierqv1.PutScheduleRequest) (*tierqv1.PutScheduleResponse, error) {
	have, err := c.LookUpSchedule(ctx, req.Queue, req.Name)
	if err != nil {
		return nil, err
	}
	if have == nil {
		return c.PutSchedule(ctx, req)
	}
	if keys := definitions.DifferingScheduleKeys(have.Spec, req.Spec); len(keys) > 0 {
		flags := strings.NewReplacer("_", "-", "headers", "header").Replace(strings.Join(keys, ", --"))
		return nil, cli.CheckFailedf("schedule %q exists with a different --%s: "+
			"to replace the schedule, use put instead of create", req.Name, flags)
	}
	return &tierqv1.PutScheduleResponse{Schedule: have}, nil
}

// scheduleWriter is a function that stores a schedule: either createSchedule or Client.PutSchedule.
type scheduleWriter func(*client.Client, context.Context,
	*tierqv1.PutScheduleRequest) (*tierqv1.PutScheduleResponse, error)

// withScheduleFlags completes c as `schedule create` or `schedule put`. It adds the flags that define a schedule, and a
// RunE function that stores the schedule by calling the given scheduleWriter.
func withScheduleFlags(a *cli.App, c *cobra.Command, write scheduleWriter) *cobra.Command {
	var f scheduleFlags
	var consent cli.Consent
	c.Args = scheduleArgs
	c.RunE = func(cmd *cobra.Command, args []string) error {
		if err := f.check(); err != nil {
			return err
		}
		for _, warning := range definitions.ScheduleWarnings(&f.spec) {
			a.Note("warning: " + warning)
		}
		preview, err := consent.AskBefore(cmd.Context(), a, &tierqv1.PreviewRequest{
			Queue: args[0], Change: &tierqv1.PreviewRequest_PutSchedule{PutSchedule: args[1]},
		}, "%s", "")
		if err != nil {
			return err
		}
		return a.WithClient(cmd.Context(), func(ctx context.Context, c *client.Client) error {
			res, err := write(c, ctx,
				&tierqv1.PutScheduleRequest{Queue: args[0], Name: args[1], Spec: f.spec.Canonical()})
			if err != nil {
				return err
			}
			t := scheduleTable([]*tierqv1.Schedule{res.Schedule})
			t.AddJSONField("created", res.Created)
			t.AddJSONField("changed", res.Changed)
			return a.PrintOne(t.AddPreview(&tierqv1.PreviewResponse{Warnings: preview.GetWarnings()}))
		})
	}
	consent.Register(c)
	fs := c.Flags()
	fs.StringVar(&f.spec.Cron, "cron", "",
		"cron expression (minute, hour, day of month, month, day of week), or a word such as @daily")
	fs.DurationVar(&f.every, "every", 0,
		"run at this interval instead of --cron; whole seconds, aligned to 1970-01-01 UTC")
	fs.StringVar(&f.spec.Zone, "zone", "UTC", "time zone of --cron, such as Europe/Berlin")
	fs.StringVar(&f.missed, "missed", "latest", "which missed runs to publish after an outage: latest, all or none")
	fs.BoolVar(&f.spec.SkipIfPending, "skip-if-pending", false,
		"skip a run if an earlier run's message is not finished yet")
	fs.StringVar(&f.spec.BodyText, "body", "", "message body; at most 8 KiB, including the headers")
	fs.StringArrayVar(&f.headers, "header", nil, "message header as name=value; may be repeated")
	fs.Uint32Var(&f.spec.Priority, "priority", 0,
		"priority from 0 to 9, with 9 delivered first; a queue with key order refuses priorities")
	fs.DurationVar(&f.ttl, "ttl", 0, "time to live (TTL) of each message")
	fs.BoolVar(&f.spec.Paused, "paused", false, "create the schedule paused; has no effect on an existing schedule")
	return c
}

// check validates the flags, and fills in the remaining fields of f.spec from them.
func (f *scheduleFlags) check() error {
	missed := slices.Index(definitions.MissedWords, f.missed)
	switch {
	case missed < 0:
		return cli.Usagef("--missed %q: must be latest, all or none", f.missed)
	case f.every < 0 || f.ttl < 0:
		return cli.Usagef("--every and --ttl cannot be negative")
	}
	f.spec.Missed, f.spec.Body, f.spec.BodyText = tierqv1.Missed(missed), []byte(f.spec.BodyText), ""
	f.spec.EveryMs, f.spec.TtlMs = uint64(f.every.Milliseconds()), uint64(f.ttl.Milliseconds())
	headers, err := parseHeaders(f.headers)
	if err != nil {
		return err
	}
	for _, h := range headers {
		f.spec.Headers = append(f.spec.Headers, &tierqv1.Header{Name: h.Name, Value: h.Value})
	}
	switch key, why := definitions.CheckSchedule(&f.spec); {
	case key == "":
		return nil
	case strings.HasPrefix(key, "headers"):
		return cli.Usagef("--header: %s", why)
	default:
		return cli.Usagef("--%s: %s", strings.ReplaceAll(key, ", ", ", --"), why)
	}
}

func scheduleList(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:   "list QUEUE",
		Short: "list a queue's schedules with their next runs",
		Long: "List a queue's schedules with their last and next runs, each in its own time zone.\n" +
			"STATE is one of:\n\n" +
			"    active    the schedule runs normally\n" +
			"    paused    the schedule is paused\n" +
			"    refused   the queue has refused a run's message, and the leader retries every second\n" +
			"    skipping  --skip-if-pending has skipped three or more runs in a row, and still waits\n" +
			"    ahead     a wrong clock has triggered a future run, so nothing runs until that time\n\n" +
			"REFUSAL is the last refusal that the current leader has seen. --json adds each schedule's message\n" +
			"and options.",
		Args: cli.QueueArgs,
		RunE: a.ClientRunE(func(ctx context.Context, c *client.Client, args []string) error {
			list, err := c.ListSchedules(ctx, args[0])
			if err != nil {
				return err
			}
			if i := slices.IndexFunc(list, (*tierqv1.Schedule).GetAhead); i >= 0 {
				a.Note(api.ScheduleAhead(a.Tenant, args[0], list[i].Name))
			}
			return a.Print(scheduleTable(list))
		}),
	}
}

func scheduleDescribe(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:   "describe QUEUE SCHEDULE",
		Short: "show a schedule with its next runs, options and message",
		Args:  scheduleArgs,
		RunE: a.ClientRunE(func(ctx context.Context, c *client.Client, args []string) error {
			s, err := c.LookUpSchedule(ctx, args[0], args[1])
			if s == nil {
				return cmp.Or(err, api.UnknownSchedule(a.Tenant, args[0], args[1]))
			}
			t, spec := scheduleTable([]*tierqv1.Schedule{s}), s.Spec.Canonical()
			if !a.JSON {
				// Only the text output needs these columns, because scheduleTable already adds them to the JSON.
				var headers []string
				for _, h := range spec.Headers {
					headers = append(headers, h.Name+"="+string(h.Value))
				}
				if s.Skipping != nil {
					t.Columns = append(t.Columns, "PENDING_ADDRESS", "PENDING_GROUPS")
					t.Rows[0] = append(t.Rows[0], s.Skipping.Address, strings.Join(s.Skipping.Groups, ","))
				}
				t.Columns = append(t.Columns, "MISSED", "SKIP_IF_PENDING", "PRIORITY", "TTL_MS", "HEADERS", "BODY")
				t.Rows[0] = append(t.Rows[0], definitions.MissedWord(spec.Missed), spec.SkipIfPending, spec.Priority,
					spec.TtlMs, strings.Join(headers, ","), string(spec.Body))
			}
			return a.PrintVertical(t)
		}),
	}
}

func scheduleTable(list []*tierqv1.Schedule) *cli.Table {
	t := cli.NewTable("SCHEDULE", "WHEN", "ZONE", "STATE", "NEXT", "THEN", "LAST", "FIRED", "SKIPPED", "REFUSAL")
	for _, s := range list {
		spec, when := s.Spec.Canonical(), s.Spec.GetCron()
		if when == "" {
			when = "every " + cli.FormatMillis(spec.EveryMs)
		}
		zone, err := timetable.LoadZone(spec.Zone)
		if err != nil { // The host has a newer time zone database that knows this zone. Show the times in UTC instead.
			zone = time.UTC
		}
		local := func(ms uint64) any {
			if ms == 0 {
				return nil
			}
			return time.UnixMilli(int64(ms)).In(zone).Format(time.RFC3339)
		}
		var refusal any
		if r := s.Refusal; r != nil {
			refusal = local(r.UnixMs).(string) + " " + r.Name + ": " + r.Text
		}
		next := append(slices.Clone(s.NextUnixMs), 0, 0)
		t.AddRow(s.Name, when, spec.Zone, scheduleState(s), local(next[0]), local(next[1]), local(s.LastUnixMs),
			s.Fired, s.Skipped, refusal)
		body := view.BodyCells(spec.Body)
		t.AddJSONField("cron", spec.Cron)
		t.AddJSONField("every_ms", spec.EveryMs)
		t.AddJSONField("missed", definitions.MissedWord(spec.Missed))
		t.AddJSONField("skip_if_pending", spec.SkipIfPending)
		t.AddJSONField("priority", spec.Priority)
		t.AddJSONField("ttl_ms", spec.TtlMs)
		t.AddJSONField("body", body[0])
		t.AddJSONField("body_base64", body[1])
		t.AddJSONField("partition", s.Partition)
		t.AddJSONField("last_address", s.LastAddress)
		if s.Skipping != nil {
			t.AddJSONField("pending_address", s.Skipping.Address)
			t.AddJSONField("pending_groups", strings.Join(s.Skipping.Groups, ","))
		}
		view.AddHeaders(t, spec.Headers)
	}
	return t
}

func scheduleState(s *tierqv1.Schedule) string {
	switch {
	case s.Spec.GetPaused():
		return "paused"
	case s.Ahead:
		return "ahead"
	case s.Refusal.GetSinceUnixMs() != 0:
		return "refused"
	case s.Skipping != nil:
		return "skipping"
	}
	return "active"
}

func scheduleSwitch(a *cli.App, use, short string,
	do func(*client.Client, context.Context, string, string) (*tierqv1.Schedule, error)) *cobra.Command {
	return &cobra.Command{
		Use:   use + " QUEUE SCHEDULE",
		Short: short,
		Args:  scheduleArgs,
		RunE: a.ClientRunE(func(ctx context.Context, c *client.Client, args []string) error {
			s, err := do(c, ctx, args[0], args[1])
			if err != nil {
				return err
			}
			return a.PrintOne(scheduleTable([]*tierqv1.Schedule{s}))
		}),
	}
}

func scheduleRun(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:   "run QUEUE SCHEDULE",
		Short: "publish a schedule's message once, now",
		Args:  scheduleArgs,
		RunE: a.ClientRunE(func(ctx context.Context, c *client.Client, args []string) error {
			res, err := c.RunSchedule(ctx, args[0], args[1])
			if err != nil {
				return err
			}
			t := cli.NewTable("SCHEDULE", "ADDRESS", "PARTITION")
			t.AddRow(args[1], res.Address, res.Partition)
			return a.PrintOne(t)
		}),
	}
}

func scheduleDelete(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:   "delete QUEUE SCHEDULE",
		Short: "delete a schedule; the messages that it has published stay",
		Args:  scheduleArgs,
		RunE: a.ClientRunE(func(ctx context.Context, c *client.Client, args []string) error {
			if err := c.DeleteSchedule(ctx, args[0], args[1]); err != nil {
				return err
			}
			t := cli.NewTable("SCHEDULE", "RESULT")
			t.AddRow(args[1], "deleted")
			return a.PrintOne(t)
		}),
	}
}
