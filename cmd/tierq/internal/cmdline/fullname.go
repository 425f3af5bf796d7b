package cmdline

import (
	"cmp"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/tierq/tierq/cmd/tierq/internal/cli"
)

// queueFlags lists the flags whose value is a queue's name or a prefix of a name, and so may begin with TENANT/.
var queueFlags = []string{"queue", "as", "dead-letter-queue", "prefix", "to-queue", "former-queue"}

// moveTenants lets c accept a queue as TENANT/QUEUE, the form that the doctor, the console and the metrics print. It
// strips the tenant from the arguments, which it changes in place, and from the flags. It then sets --tenant to that
// tenant.
func moveTenants(c *cobra.Command, args []string) error {
	own := fullNames{cmd: c, flag: c.Flags().Lookup("tenant")}
	saved := fullNames{cmd: c, flag: c.Flags().Lookup("from-tenant")}
	for i, word := range args {
		isDir := i == len(args)-1 && strings.HasSuffix(c.Use, "...] DIR")
		if Placeholder(c, i) == "queue" && !isDir {
			args[i] = own.take(word)
		}
	}
	for _, name := range queueFlags {
		f, names := c.Flags().Lookup(name), &own
		if f == nil || !f.Changed {
			continue
		}
		if name == "queue" && saved.flag != nil {
			// In a restore, --queue names a queue in the backup, so its tenant goes to --from-tenant.
			names = &saved
		}
		if err := names.takeFlag(f); err != nil {
			return err
		}
	}
	return cmp.Or(own.setTenantFlag(), saved.setTenantFlag())
}

// UseTenant sets --tenant to the tenant that the argument word has named, unless that tenant is "". It is a usage error
// if the user has given the flag with another value.
func UseTenant(c *cobra.Command, tenant, word string) error {
	names := fullNames{cmd: c, flag: c.Flags().Lookup("tenant"), tenant: tenant, full: word}
	return names.setTenantFlag()
}

// fullNames collects the tenant from the queue names on a command line that have the form TENANT/QUEUE. One fullNames
// covers the names that one flag applies to, either --tenant or --from-tenant.
type fullNames struct {
	cmd  *cobra.Command
	flag *pflag.Flag
	// n.full is the first queue name that was given as TENANT/QUEUE, and n.tenant is its tenant. n.bare is the first
	// queue name that was given without a tenant.
	tenant, full, bare string
	err                error
}

// SplitTenant splits a word of the form TENANT/QUEUE. If the word has no tenant, it returns "" and the word. For a
// command that accepts QUEUE/PARTITION, a word of the form NAME/NUMBER means a queue and its partition, and so has no
// tenant.
func SplitTenant(c *cobra.Command, word string) (tenant, rest string) {
	tenant, rest, found := strings.Cut(word, "/")
	if !found || cli.CheckName("", tenant) != nil || takesPartition(c) && IsNumber(rest) {
		return "", word
	}
	return tenant, rest
}

func takesPartition(c *cobra.Command) bool { return strings.Contains(c.Use, "[/PARTITION]") }

// IsNumber reports whether text consists of one or more decimal digits.
func IsNumber(text string) bool { return text != "" && strings.Trim(text, "0123456789") == "" }

// take strips the tenant from word, records the tenant, and returns the rest. A conflict with an earlier name is stored
// in n.err.
func (n *fullNames) take(word string) string {
	tenant, rest := SplitTenant(n.cmd, word)
	name, partition, _ := strings.Cut(rest, "/")
	// A queue's name can be a number, so a command that takes a partition reads three parts as TENANT/QUEUE/PARTITION.
	ambiguous := takesPartition(n.cmd) && strings.Count(word, "/") == 2
	switch isJob := cli.RefuseJobID("queue name", word); {
	case isJob != nil && !ambiguous:
		n.err = isJob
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
	if strings.HasSuffix(f.Name, "-queue") && !strings.Contains(f.Value.String(), "/") {
		return nil // This name needs no tenant: a dead-letter queue or a move's target is in the tenant of its source.
	}
	return f.Value.Set(n.take(f.Value.String()))
}

// setTenantFlag sets the tenant flag to the tenant that the names had. That tenant overrides TIERQ_TENANT. It is a
// usage error if the user has given the flag with another value, or if another name has no tenant, because that name
// would silently change its meaning.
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
