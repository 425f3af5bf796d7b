package backup

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/tierq/tierq/cmd/tierq/internal/cli"
	"github.com/tierq/tierq/cmd/tierq/internal/cmdline"
	"github.com/tierq/tierq/node/backup"
	"github.com/tierq/tierq/queue/client"
)

func snapshotCommand(a *cli.App) *cobra.Command {
	return cmdline.Parent("snapshot", "back up queues to a directory, and restore them",
		snapshotRun(a), snapshotPrune(a), snapshotSave(a), snapshotList(a), snapshotDescribe(a), snapshotVerify(a),
		snapshotRestore(a))
}

func snapshotSave(a *cli.App) *cobra.Command {
	var all bool
	var base string
	c := &cobra.Command{
		Use:   "save [QUEUE...] DIR",
		Short: "back up queues to a new directory, while they stay in use",
		Long: "Back up queues to a new directory, while they stay in use. Name the queues, or give --all. The\n" +
			"backup contains their messages, groups, attempt counts, dead letters and delayed messages. Each\n" +
			"partition is copied from one replica, as of one point in its log. The backup is complete once the\n" +
			"directory contains " +
			backup.ManifestFile + ".\n\nWith --base, the backup is incremental: only new records are written, and " +
			"the rest is hard-linked\nfrom the base. The new directory is a complete backup, so you can delete " +
			"the base.\n\nWith --all and without --tenant, the backup is verified, and the fleet records it.",
		RunE: func(cmd *cobra.Command, args []string) error {
			dir, queues := args[len(args)-1], args[:len(args)-1]
			if all == (len(queues) > 0) {
				return cli.Usagef("name queues and a directory, or --all and a directory")
			}
			for _, q := range queues {
				if err := cli.CheckName("queue", q); err != nil {
					return err
				}
			}
			return withFleet(cmd.Context(), a, func(ctx context.Context, fleet backup.Fleet) error {
				fleet.Base = base
				return save(ctx, a, fleet, queues, dir)
			})
		},
	}
	c.Flags().BoolVar(&all, "all", false,
		"back up all tenants with their quotas and queues; with --tenant, only that tenant")
	c.Flags().StringVar(&base, "base", "",
		"make an incremental backup on top of the earlier backup in `DIR`, which must be on the same file system")
	return c
}

// save backs up the named queues to dir, or all queues if none is named, and prints the result.
func save(ctx context.Context, a *cli.App, fleet backup.Fleet, queues []string, dir string) (err error) {
	var m *backup.Manifest
	if len(queues) == 0 {
		m, err = fleet.SaveAndRecord(ctx, dir, a.BackupProgress("saved"))
	} else {
		m, err = fleet.Save(ctx, queues, dir, a.BackupProgress("saved"))
	}
	switch {
	case errors.Is(err, backup.ErrBase) && backup.IsCorrupt(err):
		return cli.CheckFailed(err.Error() + ": give --base another backup, or leave the flag out")
	case errors.Is(err, backup.ErrBase):
		return cli.Usagef("%v: give --base a finished backup, or leave the flag out", err)
	case errors.Is(err, backup.ErrNoQueues) && fleet.Tenant != "":
		return cli.CheckFailedf("tenant %s has no queues: %v", fleet.Tenant, err)
	case errors.Is(err, backup.ErrNoQueues):
		return cli.CheckFailed("the fleet has no queues: " + err.Error())
	case err != nil && m != nil && len(queues) == 0:
		return cli.OnCancel(cli.BackupError(err), "%s is saved, but the fleet may not have recorded the backup", dir)
	case err != nil:
		return cli.OnCancel(err, "%s has no backup yet: repeat the command", dir)
	}
	if len(m.Tenants) > 1 {
		a.Note(fmt.Sprintf("%d tenants are saved with their quotas; the secrets of tokens are not saved",
			len(m.Tenants)))
	}
	if fleet.Base != "" {
		return printIncrement(a, m)
	}
	return printBackup(a, m)
}

// printIncrement prints an incremental backup. It has the columns of printBackup, plus the bytes that were written and
// the bytes that were reused from the base backup.
func printIncrement(a *cli.App, m *backup.Manifest) error {
	t := cli.NewTable("QUEUE", "PARTITION", "SHARD", "INDEX", "KEYS", "BYTES", "FILE", "SHA256",
		"WRITTEN", "REUSED", "TENANT")
	var total, reused uint64
	for _, q := range m.Queues {
		for n, p := range q.Partitions {
			t.AddRow(q.Name, n, p.Shard, p.Index, p.Keys, p.TotalBytes(), p.File, p.SHA256,
				p.TotalBytes()-p.ReusedBytes, p.ReusedBytes, q.Tenant)
			total, reused = total+p.TotalBytes(), reused+p.ReusedBytes
		}
	}
	a.Note(fmt.Sprintf("%d bytes written (%.1f %%), %d bytes reused from the base",
		total-reused, 100*float64(total-reused)/float64(max(total, 1)), reused))
	return a.Print(t)
}

func tenantNames(m *backup.Manifest) string {
	var names []string
	for _, t := range m.Tenants {
		names = append(names, t.Name)
	}
	return strings.Join(names, ",")
}

func printBackup(a *cli.App, m *backup.Manifest) error {
	t := cli.NewTable("QUEUE", "PARTITION", "SHARD", "INDEX", "KEYS", "BYTES", "FILE", "SHA256", "TENANT")
	for _, q := range m.Queues {
		for n, p := range q.Partitions {
			t.AddRow(q.Name, n, p.Shard, p.Index, p.Keys, p.TotalBytes(), p.File, p.SHA256, q.Tenant)
		}
	}
	return a.Print(t)
}

func snapshotList(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:   "list DIR",
		Short: "list the backups in a directory, which may itself be a backup",
		RunE: func(_ *cobra.Command, args []string) error {
			list, err := backup.List(args[0])
			if err != nil {
				return cli.BackupError(err)
			}
			t := cli.NewTable("DIR", "CREATED", "FLEET", "QUEUES", "PARTITIONS", "BYTES", "ID", "ERROR", "TENANTS")
			damaged := 0
			for _, e := range list {
				if e.Err != nil {
					damaged++
					t.AddRow(e.Dir, "", "", 0, 0, 0, "", e.Err.Error(), "")
					continue
				}
				partitions, bytes := 0, uint64(0)
				for _, q := range e.Manifest.Queues {
					partitions += len(q.Partitions)
					for _, p := range q.Partitions {
						bytes += p.TotalBytes()
					}
				}
				created := time.UnixMilli(e.Manifest.CreatedMs).UTC().Format(time.RFC3339)
				t.AddRow(e.Dir, created, e.Manifest.Fleet, len(e.Manifest.Queues), partitions, bytes, e.Manifest.ID, "",
					tenantNames(e.Manifest))
			}
			if err := a.Print(t); err != nil {
				return err
			}
			if damaged > 0 {
				return cli.CheckFailedf(
					"%d backups have a damaged manifest: restore that file, or take the backup again", damaged)
			}
			return nil
		},
	}
}

func snapshotDescribe(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:   "describe DIR",
		Short: "show the queues and partitions of a backup, without verifying their data",
		RunE: func(_ *cobra.Command, args []string) error {
			m, err := backup.Open(args[0])
			if err != nil {
				return cli.BackupError(err)
			}
			return printBackup(a, m)
		},
	}
}

func snapshotVerify(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:   "verify DIR",
		Short: "verify every checksum and record of a backup, offline; the exit code is 4 if the backup is damaged",
		RunE: cli.FileRunE(func(args []string) error {
			m, err := backup.Verify(args[0], a.BackupProgress("verified"))
			if err != nil {
				return cli.BackupError(err)
			}
			return printBackup(a, m)
		}),
	}
}

var _ interface {
	backup.Target
	backup.Recorder
	backup.TokenLister
} = (*client.Client)(nil)

// withFleet runs f with a backup.Fleet, which can open a client for any tenant. As with App.WithRetryingClient, f has
// no time limit unless --timeout is given.
func withFleet(ctx context.Context, a *cli.App, f func(context.Context, backup.Fleet) error) error {
	o, err := a.ClientOptions()
	if err != nil {
		return err
	}
	ctx, cancel := a.TimeoutContext(ctx)
	defer cancel()
	as := func(ctx context.Context, tenant string, f func(backup.Client) error) error {
		o := o
		o.Tenant = tenant
		return a.WrapTenantError(tenant,
			cli.WithNewClient(ctx, o, func(_ context.Context, c *client.Client) error { return f(c) }))
	}
	note := func(text string) {
		if !cli.IsCancelled(ctx) { // After Ctrl-C a note would only report the cancelled call, so it is dropped.
			a.Note(text)
		}
	}
	return f(ctx, backup.Fleet{As: as, Tenant: a.Tenant, Note: note})
}
