package access

import (
	"cmp"
	"context"
	"fmt"
	"regexp"
	"slices"

	"github.com/spf13/cobra"

	"github.com/tierq/tierq/cmd/tierq/internal/auditread"
	"github.com/tierq/tierq/cmd/tierq/internal/cli"
	"github.com/tierq/tierq/internal/advice"
	"github.com/tierq/tierq/node/api"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/queue/code"
)

// maxRecords is the highest allowed --limit. It bounds memory, because all records are collected before they are
// printed.
const maxRecords = 100_000

func auditLogCommand(a *cli.App) *cobra.Command {
	var q auditread.Query
	var since string
	var limit int
	c := &cobra.Command{
		Use:   "trail",
		Short: "show the audit log: who changed what, and who was denied",
		Long: "Show the newest admin operations in the audit log, oldest first. The command consumes nothing. The\n" +
			"hosts' configuration must set the key \"trail\", which names the audit log's queue. Your token must be\n" +
			"allowed to consume that queue. --tenant leaves out the operations in other tenants.\n\n" +
			"OUTCOME is one of:\n\n" +
			"    done     the operation succeeded\n" +
			"    failed   the operation changed nothing\n" +
			"    refused  the caller had no valid token, or lacked the permission\n" +
			"    unknown  the operation is still running, or may have taken effect\n\n" +
			"SKIPPED counts earlier denied calls that have no record of their own. --json adds each operation's\n" +
			"request and result.",
		RunE: func(cmd *cobra.Command, _ []string) (err error) {
			q.Tenant = a.Tenant
			q.SinceUnixMs, err = cli.ParsePast("since", since)
			if err = cmp.Or(err, checkAuditFlags(cmd, q, limit)); err != nil {
				return err
			}
			return printAuditLog(cmd.Context(), a, q, limit)
		},
	}
	fs := c.Flags()
	fs.StringVar(&q.Queue, "queue", "", "only operations on this queue")
	fs.StringVar(&q.Call, "call", "",
		"only API calls whose name begins with this text, such as Purge or CreateToken; includes SQS calls")
	fs.StringVar(&q.Caller, "caller", "",
		"only operations by this caller: a token's name or id, the subject of a JWT (OIDC), or "+auditread.OperatorFile)
	fs.StringVar(&since, "since", "",
		"only operations since this time, such as 2030-01-02T15:04:05Z, or 2h for two hours ago")
	fs.IntVar(&limit, "limit", 50, "maximum number of operations; the newest are shown")
	return c
}

var callName = regexp.MustCompile(`^[A-Za-z:]{0,64}$`)

func checkAuditFlags(c *cobra.Command, q auditread.Query, limit int) error {
	for _, name := range [...]string{"queue", "call", "caller", "since"} {
		if flag := c.Flags().Lookup(name); flag.Changed && flag.Value.String() == "" {
			return cli.Usagef("--%s is empty: give a value, or leave the flag out", name)
		}
	}
	switch {
	case limit < 1 || limit > maxRecords:
		return cli.Usagef("--limit must be 1 to %d", maxRecords)
	case !callName.MatchString(q.Call):
		return cli.Usagef("--call %.80q: give the name of a call or its beginning, such as PurgeQueue or Purge", q.Call)
	case q.Queue != "":
		return cli.CheckName("queue", q.Queue)
	}
	return nil
}

// findAuditLog asks a host which tenant and queue hold the audit log. The call is made without --tenant, because for
// this command that flag only filters the records.
func findAuditLog(ctx context.Context, a *cli.App) (auditLog *tierqv1.Trail, err error) {
	// This call reads the token now, so that the copies from ForTenant share it. The token file may be a pipe, which
	// can be read only once.
	if _, err := a.ClientOptions(); err != nil {
		return nil, err
	}
	err = a.ForTenant("").WithClient(ctx, func(ctx context.Context, c *client.Client) error {
		res, err := c.Overview(ctx, &tierqv1.OverviewRequest{})
		if auditLog = res.GetTrail(); auditLog != nil || err != nil {
			return err
		}
		if slices.Contains(res.Caller.GetRoles(), "operator") {
			return cli.CheckFailedf("host %d has no audit log: add `trail: {tenant: ops, queue: trail}` to "+
				"the configuration of each full host, and restart the hosts one by one", res.Host)
		}
		return cli.CheckFailed("this token may not read the audit log, or the host has none: use an operator's " +
			"token, or a token that may consume the audit log's queue")
	})
	return auditLog, err
}

// auditLogEnd returns the last address in the audit log's queue. If that queue does not exist, the error tells the user
// how to create it.
func auditLogEnd(ctx context.Context, c *client.Client, auditLog *tierqv1.Trail) (uint64, error) {
	info, err := c.DescribeQueue(ctx, auditLog.Queue)
	// findAuditLog has confirmed that the caller may read the queue, so NOT_PERMITTED here means that the tenant does
	// not exist.
	if !code.Is(err, code.UnknownQueue, code.NotPermitted) {
		return info.GetLastAddress(), err
	}
	fix := advice.Command("tierq queue create %s --mode log --retain-age 365d --tenant %s", auditLog.Queue,
		auditLog.Tenant)
	// Only an operator may list tenants. For any other caller the tenant exists, since the caller's token belongs to
	// it.
	tenants, err := c.ListTenants(ctx)
	if err == nil && !slices.ContainsFunc(tenants, func(t *tierqv1.Tenant) bool { return t.Name == auditLog.Tenant }) {
		fix = advice.Command("tierq tenant create %s", auditLog.Tenant) + " and " + fix
	}
	return 0, cli.CheckFailedf("the audit log's queue %s/%s does not exist, so no operation is stored: create "+
		"it with %s",
		auditLog.Tenant, auditLog.Queue, fix)
}

func printAuditLog(ctx context.Context, a *cli.App, q auditread.Query, limit int) error {
	auditLog, err := findAuditLog(ctx, a)
	if err != nil {
		return err
	}
	var r *auditread.Reader
	var older bool
	err = a.ForTenant(auditLog.Tenant).RunSteps(ctx,
		func(ctx context.Context, c *client.Client) (_ bool, _ float64, _ string, err error) {
			if r == nil {
				last, err := auditLogEnd(ctx, c, auditLog)
				if err != nil {
					return false, 0, "", err
				}
				r = auditread.NewReader(auditLog.Queue, last, q)
			}
			older, err = r.Step(ctx, c)
			return older && len(r.Acts) < limit, r.Progress(), fmt.Sprintf("%d found", len(r.Acts)), err
		})
	if err != nil {
		return err
	}
	shown := r.Acts[:min(limit, len(r.Acts))]
	slices.Reverse(shown)
	if older || len(r.Acts) > limit {
		return a.PrintTruncated(recordTable(shown),
			"the list is truncated to the newest %d: raise --limit, or add a filter", limit)
	}
	if len(shown) == 0 && q.Call != "" {
		defer a.Note("no operation matches: write --call as in the column CALL, such as PurgeQueue")
	}
	return a.Print(recordTable(shown))
}

func recordTable(list []api.TrailRecord) *cli.Table {
	t := cli.NewTable("TIME", "CALLER", "TOKEN_ID", "CALL", "TENANT", "QUEUE", "OUTCOME", "CODE", "HOST", "REMOTE")
	for _, r := range list {
		var token any
		if r.Caller.TokenID != 0 {
			token = r.Caller.TokenID
		}
		t.AddRow(r.Time, auditread.CallerName(r.Caller), token, r.Call, r.Tenant, r.Queue, recordOutcome(r), r.Code,
			r.Host, r.Remote)
		t.AddJSONField("id", r.ID)
		t.AddJSONField("issuer", r.Caller.Issuer)
		t.AddJSONField("request", r.Request)
		t.AddJSONField("result", r.Result)
	}
	cli.AddColumnIfUsed(t, "SKIPPED", list, func(r api.TrailRecord) uint64 { return r.Skipped })
	return t
}

func recordOutcome(r api.TrailRecord) string {
	switch {
	case r.Kind == api.TrailRefusal, r.Code == code.NotPermitted.String() && r.Effect == "none":
		return "refused"
	case r.Effect == "done":
		return "done"
	case r.Effect == "none":
		return "failed"
	}
	return "unknown"
}
