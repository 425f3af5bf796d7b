package fleet

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/tierq/tierq/cmd/tierq/internal/cli"
	"github.com/tierq/tierq/cmd/tierq/internal/cmdline"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/queue/code"
)

func hostGroupCommand(a *cli.App, join *cobra.Command) *cobra.Command {
	return cmdline.Parent("host", "list, add, drain and remove hosts (brokers)", hostList(a), hostDescribe(a),
		hostToken(a), join, hostDrain(a), hostRemove(a), hostPauseRepair(a), hostStandby(a))
}

func hostList(a *cli.App) *cobra.Command {
	var moves bool
	c := &cobra.Command{
		Use:   "list",
		Short: "list the hosts with their replica and leader counts",
		RunE: a.ClientRunE(func(ctx context.Context, c *client.Client, _ []string) error {
			l, err := c.ListHosts(ctx)
			if err != nil {
				return err
			}
			if moves {
				return a.Print(movesTable(l.Moves))
			}
			noteHosts(ctx, a, c)
			return a.Print(hostTable(l))
		}),
	}
	c.Flags().BoolVar(&moves, "moves", false,
		"list the running and planned replica moves instead, and what each waits for")
	return c
}

func hostDescribe(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:   "describe HOST",
		Short: "show one host's role, state, replicas and addresses",
		RunE: func(cmd *cobra.Command, args []string) error {
			id, err := cli.ParseHostID(args[0])
			if err != nil {
				return err
			}
			return a.WithClient(cmd.Context(), func(ctx context.Context, c *client.Client) error {
				l, err := c.ListHosts(ctx)
				if err != nil {
					return err
				}
				l.Hosts = slices.DeleteFunc(l.Hosts, func(h *tierqv1.FleetHost) bool { return h.Id != id })
				if len(l.Hosts) == 0 {
					return code.New(code.UnknownHost, "")
				}
				noteHosts(ctx, a, c)
				return a.PrintVertical(hostTable(l))
			})
		},
	}
}

// noteHosts fetches the fleet's status, and prints notes on stderr about hosts that are unhealthy, unreachable or
// catching up.
func noteHosts(ctx context.Context, a *cli.App, c *client.Client) {
	st := a.NoteStaleCatalog(ctx, c)
	noteHealth(a, st)
	notePorts(a, st)
	noteColdCatchUp(a, st)
}

func hostTable(l *tierqv1.ListHostsResponse) *cli.Table {
	t := cli.NewTable("HOST", "ROLE", "STATE", "ALIVE", "REPLICAS", "LEADERS", "MOVING", "DOMAIN", "API", "PEER",
		"RAFT")
	for _, h := range l.Hosts {
		t.AddRow(h.Id, h.Role, h.State, h.Alive, h.Replicas, h.Leaders, movingFrom(l.Moves, h.Id), h.Domain,
			h.Api, h.Peer, h.Raft)
	}
	addColdBehind(t, l.Hosts)
	addRepairs(t, l)
	addHealth(t, l.Hosts)
	addDisk(t, l.Hosts)
	addStandbyLag(t, l)
	return t
}

// addDisk appends the column DISK if any host is short of space.
func addDisk(t *cli.Table, hosts []*tierqv1.FleetHost) {
	if slices.ContainsFunc(hosts, func(h *tierqv1.FleetHost) bool { return h.Disk != "" }) {
		t.Columns = append(t.Columns, "DISK")
		for i, h := range hosts {
			t.Rows[i] = append(t.Rows[i], h.Disk)
		}
	}
}

// addColdBehind appends the column COLD_BEHIND if any host has cold (idle) replicas that are still being compared or
// catching up.
func addColdBehind(t *cli.Table, hosts []*tierqv1.FleetHost) {
	if slices.ContainsFunc(hosts, func(h *tierqv1.FleetHost) bool { return h.ColdBehind > 0 || h.ColdComparing }) {
		t.Columns = append(t.Columns, "COLD_BEHIND")
		for i, h := range hosts {
			t.Rows[i] = append(t.Rows[i], h.ColdBehind)
		}
	}
}

// movingFrom returns how many replicas are being moved off the host. Planned and blocked moves do not count.
func movingFrom(moves []*tierqv1.ReplicaMove, host uint64) (n int) {
	for _, m := range moves {
		if m.FromHost == host && m.Step != "planned" && m.Step != "blocked" {
			n++
		}
	}
	return n
}

func movesTable(moves []*tierqv1.ReplicaMove) *cli.Table {
	t := cli.NewTable("QUEUE", "PARTITION", "SHARD", "REPLICA", "FROM", "TO", "STEP", "WHY", "REASON", "TENANT")
	for _, m := range moves {
		name := m.Queue
		if name == "" {
			name = "(catalog)"
		}
		t.AddRow(name, m.Partition, m.Shard, m.Replica, m.FromHost, m.ToHost, m.Step, m.Why, m.Reason, m.Tenant)
	}
	return t
}

func hostToken(a *cli.App) *cobra.Command {
	var ttl time.Duration
	var file string
	c := &cobra.Command{
		Use:   "token",
		Short: "create a single-use join token for a new host; the token is shown only once",
		RunE: func(cmd *cobra.Command, _ []string) error {
			if ttl <= 0 || ttl > 7*24*time.Hour {
				return cli.Usagef("--ttl %v: use up to 168h", ttl)
			}
			return a.WithClient(cmd.Context(), func(ctx context.Context, c *client.Client) error {
				var expires time.Time
				shown, err := a.IssueToken(file, func() (string, error) {
					res, err := c.CreateJoinToken(ctx, uint64(ttl.Milliseconds()))
					expires = time.UnixMilli(int64(res.GetExpiresMs()))
					return res.GetToken(), err
				})
				if err != nil {
					return err
				}
				t := cli.NewTable("TOKEN", "EXPIRES")
				t.AddRow(shown, expires.UTC().Format(time.RFC3339))
				return a.PrintOne(t)
			})
		},
	}
	c.Flags().DurationVar(&ttl, "ttl", time.Hour, "how long the token is valid")
	c.Flags().StringVar(&file, "file", "",
		"write the token to this new file instead of printing it; pass the file to tierq host join --token-file")
	return c
}

func hostDrain(a *cli.App) *cobra.Command {
	var cancel, noWait bool
	c := &cobra.Command{
		Use:   "drain HOST",
		Short: "move all replicas, leaders and homes off a host",
		Long: "Move all replicas, leaders and group homes off a host, and wait until the host is empty. The drain\n" +
			"continues in the fleet if this command ends; run the command again to see the progress. The exit\n" +
			"code is 4 if --timeout (default 1h) ends first.",
		RunE: func(cmd *cobra.Command, args []string) error {
			id, err := cli.ParseHostID(args[0])
			if err != nil {
				return err
			}
			return a.WithClientFor(cmd.Context(), time.Hour, func(ctx context.Context, c *client.Client) error {
				if err := c.DrainHost(ctx, id, cancel); err != nil {
					return err
				}
				if cancel || noWait {
					return cli.OnCancel(printDrain(ctx, a, c, id),
						"the fleet has applied the change: see `tierq host list`")
				}
				return awaitDrain(ctx, a, c, id)
			})
		},
	}
	c.Flags().BoolVar(&cancel, "cancel", false,
		"stop the drain, so that the host accepts new replicas again")
	c.Flags().BoolVar(&noWait, "no-wait", false, "start the operation, and do not wait for it to finish")
	return c
}

// awaitDrain polls until the host has no replicas left, and prints the progress on stderr whenever it changes.
func awaitDrain(ctx context.Context, a *cli.App, c *client.Client, id uint64) error {
	said := fmt.Sprintf("the drain of host %d has begun", id)
	for {
		l, err := c.ListHosts(ctx)
		if errors.Is(err, client.ErrTokenRefused) {
			return err
		}
		if err == nil {
			text, left := drainProgress(l, id)
			if text != said {
				said = text
				fmt.Fprintln(a.Err, text)
			}
			if !left {
				return cli.OnCancel(printDrain(ctx, a, c, id), "host %d is drained", id)
			}
		}
		select {
		case <-ctx.Done():
			return cli.CheckFailedf("%s: it continues in the fleet; run `tierq host drain %d` again to "+
				"watch", said, id)
		case <-time.After(cli.PollInterval):
		}
	}
}

// drainProgress returns a line that describes the replicas and leaders that remain on the host, and whether any
// replicas remain.
func drainProgress(l *tierqv1.ListHostsResponse, id uint64) (text string, left bool) {
	i := slices.IndexFunc(l.Hosts, func(h *tierqv1.FleetHost) bool { return h.Id == id })
	if i < 0 {
		return fmt.Sprintf("host %d is not in the fleet", id), false
	}
	h := l.Hosts[i]
	text = fmt.Sprintf("host %d: %d replicas and %d leaders left, %d replicas are moving", id, h.Replicas, h.Leaders, movingFrom(l.Moves, id))
	blocked, reason := 0, ""
	for _, m := range l.Moves {
		if m.FromHost == id && m.Step == "blocked" {
			blocked, reason = blocked+1, m.Reason
		}
	}
	if blocked > 0 {
		text += fmt.Sprintf("; %d have nowhere to go: %s", blocked, reason)
	}
	return text, h.Replicas > 0
}

func printDrain(ctx context.Context, a *cli.App, c *client.Client, id uint64) error {
	l, err := c.ListHosts(ctx)
	if err != nil {
		return err
	}
	t := cli.NewTable("HOST", "STATE", "REPLICAS", "LEADERS", "MOVING")
	for _, h := range l.Hosts {
		if h.Id == id {
			t.AddRow(h.Id, h.State, h.Replicas, h.Leaders, movingFrom(l.Moves, id))
		}
	}
	return a.Print(t)
}

func hostRemove(a *cli.App) *cobra.Command {
	var lost bool
	c := &cobra.Command{
		Use:   "remove HOST",
		Short: "remove a drained or lost host from the fleet",
		Long: "Remove a host that has no replicas left. The host's id can never be used again.\n\n" +
			"With --lost, the fleet first rebuilds the host's replicas on other hosts, and then removes the host.\n" +
			"Use --lost only if the host will never return, because it cannot be undone. A queue with two full\n" +
			"replicas and a witness can lose messages: if the other full replica is behind, whatever only the\n" +
			"lost host stored is gone. Check DATA_COPIES in `tierq leader get QUEUE` first.",
		RunE: func(cmd *cobra.Command, args []string) error {
			id, err := cli.ParseHostID(args[0])
			if err != nil {
				return err
			}
			return a.WithClient(cmd.Context(), func(ctx context.Context, c *client.Client) error {
				removed, err := c.RemoveHost(ctx, id, lost)
				if err != nil {
					return err
				}
				t := cli.NewTable("HOST", "RESULT")
				if removed {
					t.AddRow(id, "removed")
				} else {
					t.AddRow(id, "being-replaced")
				}
				return a.PrintOne(t)
			})
		},
	}
	c.Flags().BoolVar(&lost, "lost", false, "remove a host whose disk is lost permanently, without draining it")
	return c
}
