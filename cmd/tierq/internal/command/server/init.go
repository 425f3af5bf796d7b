package server

import (
	"cmp"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/tierq/tierq/cmd/tierq/internal/cli"
	"github.com/tierq/tierq/cmd/tierq/internal/cmdline"
	"github.com/tierq/tierq/cmd/tierq/internal/fleetdir"
	"github.com/tierq/tierq/internal/advice"
)

// initFlags are the flags of `tierq init` and its subcommands.
type initFlags struct {
	dir   string
	hosts fleetdir.Hosts
}

func (f *initFlags) register(c *cobra.Command, withHosts bool) *cobra.Command {
	fs := c.Flags()
	fs.StringVar(&f.dir, "dir", "tierq-fleet", "directory for the fleet's files")
	fs.StringSliceVar(&f.hosts.SANs, "san", nil,
		"further DNS name or IP address for the full hosts' certificates, such as that of a load balancer")
	if withHosts {
		fs.StringSliceVar(&f.hosts.Full, "full", nil,
			"DNS name or IPv4 address of a full host, which stores messages; NAME:PORT moves its four ports")
		fs.StringSliceVar(&f.hosts.Witnesses, "witness", nil, "the same for a witness, which only votes")
	}
	return c
}

func initCommand(a *cli.App) *cobra.Command {
	var f initFlags
	c := f.register(&cobra.Command{
		Use:   "init --full NAME,NAME --witness NAME",
		Short: "write the files of a new fleet, with TLS, tokens and an audit log",
		Long: "Write a new directory with a folder for each host, for the operator and for clients, and print the\n" +
			"next steps. The command creates a CA, a certificate and a checked configuration file for each host,\n" +
			"and the operator's token. It contacts no machine, and overwrites nothing.\n\n" +
			"Keep the directory safe: it has the CA's key, which is in no host's folder. If all names are\n" +
			"localhost, the hosts run on this machine, directly from their folders.",
		Args: func(c *cobra.Command, args []string) error {
			if len(args) > 0 && strings.Contains(args[0], ".") || len(args) > 1 {
				return cli.Usagef("name the hosts by their roles, as in --full q1,q2 --witness q3")
			}
			return cmp.Or(cmdline.NoUnknownCommand(c, args), cmdline.CheckDirectories(c, nil))
		},
		RunE: func(*cobra.Command, []string) error {
			dir := fleetdir.Dir(f.dir)
			hosts, err := dir.Create(f.hosts, time.Now())
			if err != nil {
				return initError(err)
			}
			steps := []string{shellLine(deployOf(dir), "--package", "tierq.deb")}
			if hosts[0].Local() {
				steps = nil
				for _, h := range hosts {
					steps = append(steps, startOf(dir, h))
				}
			}
			return printInit(a, dir, hosts, append(steps, readEnvOf(dir), "tierq queue create orders",
				"tierq send orders hello"))
		},
	}, true)
	c.AddCommand(initAdd(a), initRenew(a))
	return c
}

func initAdd(a *cli.App) *cobra.Command {
	var f initFlags
	return f.register(&cobra.Command{
		Use:   "add (--full NAME | --witness NAME)",
		Short: "write the folder of one more host",
		Long: "Write the folder of one more host, with a new id and a certificate, and print the steps that let it\n" +
			"join. The host gets the settings of the newest host with the same role. The other hosts' folders do\n" +
			"not change.\n\n" +
			"The command also updates TIERQ_ADDR in client/client.env and operator/env: it adds the new host, and\n" +
			"drops each host whose folder you have deleted. Give clients the new client/client.env.",
		RunE: func(*cobra.Command, []string) error {
			dir := fleetdir.Dir(f.dir)
			h, err := dir.Add(f.hosts, time.Now())
			if err != nil {
				return initError(err)
			}
			changed, err := updateAddresses(a, dir)
			if err != nil {
				return fmt.Errorf("%s is written, but not the address lists, which `tierq init renew` also updates: %w",
					dir.Path("hosts", h.Folder), err)
			}
			token := dir.Path("hosts", h.Folder, "join.token")
			steps := []string{shellLine("tierq", "host", "token", "--file", token)}
			if h.Local() {
				steps = append(steps,
					shellLine("tierq", "host", "join", "--config", configOf(dir, h), "--token-file", token),
					startOf(dir, h))
			} else {
				steps = append(steps, shellLine(deployOf(dir), "--package", "tierq.deb", h.Folder))
			}
			if changed {
				steps = append(steps, readEnvOf(dir))
			}
			return printInit(a, dir, []fleetdir.Host{h}, append(steps, "tierq rebalance"))
		},
	}, true)
}

func initRenew(a *cli.App) *cobra.Command {
	var f initFlags
	var step string
	c := f.register(&cobra.Command{
		Use:   "renew",
		Short: "renew the certificates of all hosts for a year",
		Long: "Replace the certificate in each host's folder, and print how to deploy it. The keys and names stay\n" +
			"the same, so no host needs a restart, and clients need no change. In the CA's last two years the\n" +
			"command also extends the CA, and clients then need the new client/ca.pem before the old one expires.\n\n" +
			"To replace the CA, for example after a key was stolen, run the command with --new-ca add, then\n" +
			"switch, then drop, and deploy after each step. Give clients the new client/ca.pem after add, and\n" +
			"again after drop.\n\n" +
			"Like add, the command updates the address lists in client/client.env and operator/env.",
		RunE: func(*cobra.Command, []string) error {
			dir := fleetdir.Dir(f.dir)
			hosts, extended, err := dir.Renew(f.hosts.SANs, fleetdir.CAStep(step), time.Now())
			if err != nil {
				return initError(err)
			}
			if extended || step != "" && fleetdir.CAStep(step) != fleetdir.SwitchCA {
				a.Note("the CA's certificate has changed too: give " + dir.Path("client", "ca.pem") + " to all clients")
			}
			changed, err := updateAddresses(a, dir)
			if err != nil {
				return fmt.Errorf("the certificates are renewed, but not the address lists: %w", err)
			}
			var steps []string
			if !hosts[0].Local() {
				steps = append(steps, shellLine(deployOf(dir), "--certificates"))
			}
			if changed {
				steps = append(steps, readEnvOf(dir))
			}
			return printInit(a, dir, hosts, append(steps, "tierq doctor"))
		},
	}, false)
	c.Flags().StringVar(&step, "new-ca", "", "step of replacing the CA: add, switch or drop")
	return c
}

// updateAddresses brings the address lists up to date, says who needs them, and reports whether one has changed.
func updateAddresses(a *cli.App, dir fleetdir.Dir) (bool, error) {
	lists, err := dir.UpdateAddresses()
	for _, l := range lists {
		who := "read it again in each operator's shell"
		if l.ForClients {
			who = "give it to all applications, and to the backup timer as /etc/tierq/client.env"
		}
		if l.Custom {
			a.Note(fmt.Sprintf("%s has an address list of your own, and is not changed: make sure that the list leads "+
				"to the full hosts %s", l.Path, l.Addresses))
		} else if !a.JSON { // Like the next steps, this is for a person.
			a.Note(fmt.Sprintf("%s now lists %s: %s", l.Path, l.Addresses, who))
		}
	}
	return slices.ContainsFunc(lists, func(l fleetdir.AddressList) bool { return !l.Custom && !l.ForClients }), err
}

func readEnvOf(dir fleetdir.Dir) string { return shellLine(".", runnable(dir.Path("operator", "env"))) }

func initError(err error) error {
	if _, refused := errors.AsType[fleetdir.InputError](err); refused {
		return cli.Usagef("%v", err)
	}
	return err
}

// printInit prints a table of the hosts. Without --json it also prints the commands to run next.
func printInit(a *cli.App, dir fleetdir.Dir, hosts []fleetdir.Host, steps []string) error {
	t := cli.NewTable("HOST", "ROLE", "API", "FOLDER", "CERTIFICATE_EXPIRES")
	for _, h := range hosts {
		t.AddRow(h.ID, h.Role, h.API, dir.Path("hosts", h.Folder), h.Expires().UTC().Format(time.DateOnly))
	}
	if err := a.Print(t); err != nil || a.JSON {
		return err
	}
	_, err := fmt.Fprintf(cli.PlainWriter(a.Out), "\nNext steps:\n  %s\n", strings.Join(steps, "\n  "))
	return err
}

func configOf(dir fleetdir.Dir, h fleetdir.Host) string {
	return dir.Path("hosts", h.Folder, "host.yaml")
}

func deployOf(dir fleetdir.Dir) string { return runnable(dir.Path("deploy")) }

func startOf(dir fleetdir.Dir, h fleetdir.Host) string {
	return shellLine("tierq", commandOf(h.Role), "--config", configOf(dir, h)) + "   # in its own terminal"
}

// runnable puts "./" before a bare file name, so that a shell uses that file instead of searching PATH.
func runnable(path string) string {
	if filepath.Dir(path) == "." {
		return "./" + path
	}
	return path
}

func shellLine(words ...string) string {
	return advice.Flags(words).String()
}
