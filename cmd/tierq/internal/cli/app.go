package cli

import (
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"github.com/tierq/tierq/internal/advice"
	"github.com/tierq/tierq/internal/connection"
)

// App is one run of the program.
type App struct {
	Args     []string // the arguments, as they were typed
	In       io.Reader
	Out, Err io.Writer
	// Screen is stderr without the filter that err has, for the progress line.
	Screen io.Writer
	// OutIsTerminal says that a person reads stdout. A pipe or a file gets the bodies of messages as they are.
	OutIsTerminal bool
	// hostOutput is nil unless the command runs hosts.
	hostOutput *hostOutput
	// OwnsProcess is false in tests, which run commands beside hosts in one process.
	OwnsProcess bool
	Version     string

	addr    string
	ordered []string // the addresses of addr, beginning with one that answers
	JSON    bool
	Timeout time.Duration
	Tenant  string
	tls     tlsFlags
	auth    authFlags
	// Started is set when the command line was found right: later errors are not about it.
	Started bool
}

const DefaultAddr = connection.DefaultAddr

// RegisterFlags defines the global flags in fs. Their defaults come from the environment.
func (a *App) RegisterFlags(fs *pflag.FlagSet) {
	env := connection.FromEnv()
	fs.StringVar(&a.addr, "addr", env.Addr, "API addresses of the fleet's hosts, separated by commas (env TIERQ_ADDR)")
	fs.BoolVar(&a.JSON, "json", false, "print JSON for scripts")
	fs.DurationVar(&a.Timeout, "timeout", 0,
		"how long to keep trying (default 10s; 60s for send, shard digest and doctor; no limit for shard check)")
	a.tls.register(fs, env)
	a.auth.register(fs, env)
	fs.StringVar(&a.Tenant, "tenant", env.Tenant, "tenant to work in, for an operator's token (env TIERQ_TENANT)")
}

// Note prints one line on stderr. The commands that the line advises get the tenant that this command has named.
func (a *App) Note(text string) {
	text = connection.ForFlags(advice.Within(a.Tenant, text))
	fmt.Fprintln(a.Err, "tierq: "+strings.Join(strings.Fields(text), " "))
}
