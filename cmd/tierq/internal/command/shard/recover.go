package shard

import (
	"bufio"
	"context"
	"fmt"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/tierq/tierq/cmd/tierq/internal/cli"
	"github.com/tierq/tierq/internal/advice"
	"github.com/tierq/tierq/node/backup"
)

func shardRecover(a *cli.App) *cobra.Command {
	var others, queues []string
	var tenant string
	var accept uint64
	c := &cobra.Command{
		Use:   "recover DATA_DIR BACKUP_DIR",
		Short: "last resort: turn a stopped host's data into a backup, if the other copies are lost",
		Long: "Write the queues of a stopped full host to a backup, including everything in its Raft log. Use this\n" +
			"last resort if the newer copies are lost permanently. `tierq snapshot restore` then creates new\n" +
			"queues from the backup. The command changes nothing in the data directory.\n\n" +
			"The command first shows what may be lost, together with a confirmation number. Type that number, or\n" +
			"pass it as --accept.\n\n" +
			"--other names the data directory of another stopped host, such as the witness, or a copy of its wal\n" +
			"directory. That host's log shows how many entries may be missing. If this host lacks a partition,\n" +
			"the partition is taken from another full host's data directory, or else recovered empty.",
		RunE: func(cmd *cobra.Command, args []string) error {
			p, err := openPlan(args[0], others, tenant, queues)
			if err != nil {
				return cli.BackupError(err)
			}
			defer func() { _ = p.Close() }()
			if err := printPlan(a, p); err != nil {
				return err
			}
			if err := confirm(cmd.Context(), a, p, accept, cmd.Flags().Changed("accept")); err != nil {
				return cli.OnCancel(err, "nothing was done")
			}
			m, err := p.SaveContext(cmd.Context(), args[1], a.BackupProgress("recovered"))
			if m == nil {
				return cli.OnCancel(err, "%s has no backup yet: repeat the command", args[1])
			}
			fmt.Fprintf(a.Err, "%d queues are in %s: restore them into a new fleet with %s, or each into this fleet "+
				"with --queue and --replace\n", len(m.Queues), args[1],
				advice.Command("tierq snapshot restore %s", args[1]))
			return err
		},
	}
	f := c.Flags()
	f.StringArrayVar(&others, "other", nil, "data directory, or copy of the wal directory, of another stopped host; may be repeated")
	f.StringArrayVar(&queues, "queue", nil, "only this queue; may be repeated (default: all)")
	f.StringVar(&tenant, "tenant", "",
		"recover only this tenant's queues (default: all tenants; with --queue, the default tenant)")
	f.Uint64Var(&accept, "accept", 0, "confirmation number that accepts the possible loss, for scripts")
	return c
}

func openPlan(dir string, others []string, tenant string, queues []string) (*backup.Plan, error) {
	if tenant == "" && len(queues) == 0 {
		return backup.OpenFleetPlan(dir, others)
	}
	return backup.OpenPlan(dir, others, tenant, queues)
}

func printPlan(a *cli.App, p *backup.Plan) error {
	t := cli.NewTable("QUEUE", "PARTITION", "SHARD", "REPLICA", "APPLIED_INDEX", "LAST_INDEX", "LAST_KNOWN_INDEX",
		"MAY_BE_LOST", "DATA_COPIES", "TENANT")
	for i := range p.Shards {
		s := &p.Shards[i]
		lost, last, copies := "unknown", "unknown", 1
		if n, ok := s.MayBeLost(); ok {
			lost, last = strconv.FormatUint(n, 10), strconv.FormatUint(s.Known, 10)
		}
		if s.NoCopy() {
			lost, copies = "all", 0
		}
		t.AddRow(s.Queue.Name, s.Partition, s.Shard, uint64(s.Replica), uint64(s.Applied), s.Last, last, lost, copies,
			s.Queue.Tenant)
	}
	return a.Print(t)
}

// confirm explains what the recovery may lose, and requires the user to accept the loss with the plan's confirmation
// number. The number comes from --accept, or from a prompt if stdout is a terminal.
func confirm(ctx context.Context, a *cli.App, p *backup.Plan, accept uint64, given bool) error {
	n := p.Number()
	fmt.Fprintf(a.Err, "Everything up to LAST_INDEX is kept. Up to MAY_BE_LOST later log entries are lost, with "+
		"their messages and acks,\nso acked messages may be redelivered. Existing receipts and producers become "+
		"invalid.\nThe other copies must never be started again.\n")
	if names := p.LeftOut(); len(names) > 0 {
		fmt.Fprintf(a.Err,
			"This host has no partition of %s, so the backup leaves that out.\n", strings.Join(names, ", "))
	}
	for i := range p.Shards {
		if s := &p.Shards[i]; s.Warning() != "" {
			fmt.Fprintf(a.Err, "%s/%d: %s\n", backup.FullName(s.Queue.Tenant, s.Queue.Name), s.Partition, s.Warning())
		}
	}
	if !given && cli.IsTerminal(a.Out) {
		fmt.Fprintf(a.Err, "Type %d to continue: ", n)
		line, _ := bufio.NewReader(cli.ContextReader(ctx, a.In)).ReadString('\n')
		if v, err := strconv.ParseUint(strings.TrimSpace(line), 10, 64); err == nil {
			accept, given = v, true
		}
	}
	switch {
	case !given:
		return cli.CheckFailedf("nothing was done: to continue, give --accept %d", n)
	case accept != n:
		return cli.CheckFailedf("nothing was done: the number is %d, not %d: the host's state may have "+
			"changed, so review the table again", n, accept)
	}
	return nil
}
