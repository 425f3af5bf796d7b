package cmdline

import (
	"cmp"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/tierq/tierq/cmd/tierq/internal/cli"
)

// QueueFlags take the name of a queue, or the beginning of a name.
var QueueFlags = []string{"queue", "as", "dead-letter-queue", "prefix"}

// moveTenants lets c take a queue as TENANT/QUEUE, which is how the doctor, the console and the metrics print it. It
// moves the tenants out of args, in place, and out of the flags, to --tenant.
func moveTenants(c *cobra.Command, args []string) error {
	own := fullNames{cmd: c, flag: c.Flags().Lookup("tenant")}
	saved := fullNames{cmd: c, flag: c.Flags().Lookup("from-tenant")}
	for i, word := range args {
		isDir := i == len(args)-1 && strings.HasSuffix(c.Use, "...] DIR")
		if Placeholder(c, i) == "queue" && !isDir {
			args[i] = own.take(word)
		}
	}
	for _, name := range QueueFlags {
		f, names := c.Flags().Lookup(name), &own
		if f == nil || !f.Changed {
			continue
		}
		if name == "queue" && saved.flag != nil { // The queue of a backup.
			names = &saved
		}
		if err := names.takeFlag(f); err != nil {
			return err
		}
	}
	return cmp.Or(own.setTenantFlag(), saved.setTenantFlag())
}

// fullNames are the queues of a command line whose tenant one flag holds.
type fullNames struct {
	cmd  *cobra.Command
	flag *pflag.Flag
	// The first name with a tenant, and a name without.
	tenant, full, bare string
	err                error
}

// SplitTenant splits TENANT/QUEUE. If c takes partitions, then NAME/NUMBER is a queue and its partition.
func SplitTenant(c *cobra.Command, word string) (tenant, rest string) {
	tenant, rest, found := strings.Cut(word, "/")
	if !found || cli.CheckName("", tenant) != nil || takesPartition(c) && IsNumber(rest) {
		return "", word
	}
	return tenant, rest
}

func takesPartition(c *cobra.Command) bool { return strings.Contains(c.Use, "[/PARTITION]") }

func IsNumber(text string) bool { return text != "" && strings.Trim(text, "0123456789") == "" }

// take returns a name without its tenant.
func (n *fullNames) take(word string) string {
	tenant, rest := SplitTenant(n.cmd, word)
	name, partition, _ := strings.Cut(rest, "/")
	switch {
	case tenant == "":
		n.bare = cmp.Or(n.bare, word)
	case IsNumber(partition) && !takesPartition(n.cmd):
		n.err = cli.Usagef("%s names a partition, but this command takes a queue: write %s/%s", word, tenant, name)
	case n.tenant == "":
		n.tenant, n.full = tenant, word
	case n.tenant != tenant:
		n.err = cli.Usagef("%s and %s belong to different tenants: name the queues of one tenant", n.full, word)
	}
	return rest
}

func (n *fullNames) takeFlag(f *pflag.Flag) error {
	if list, ok := f.Value.(pflag.SliceValue); ok {
		names := list.GetSlice()
		for i := range names {
			names[i] = n.take(names[i])
		}
		return list.Replace(names)
	}
	if f.Name == "dead-letter-queue" && !strings.Contains(f.Value.String(), "/") {
		return nil // A dead-letter queue is always in its source's tenant.
	}
	return f.Value.Set(n.take(f.Value.String()))
}

// setTenantFlag sets the flag. A tenant in a name overrides TIERQ_TENANT, but never changes the meaning of another name.
func (n *fullNames) setTenantFlag() error {
	if n.err != nil || n.tenant == "" || n.tenant == n.flag.Value.String() {
		return n.err
	}
	if n.flag.Changed {
		return cli.Usagef("%s is not in --%s %s: leave the flag out", n.full, n.flag.Name, n.flag.Value)
	}
	if n.bare != "" {
		return cli.Usagef("%s names a tenant, but %s does not: write %s/%[2]s if both belong to that tenant",
			n.full, n.bare, n.tenant)
	}
	return n.flag.Value.Set(n.tenant)
}
