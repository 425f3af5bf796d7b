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

// App holds the state of one run of the program: its streams, its global flags and its connection settings. Package
// main creates one App, and passes it to the constructor of every command. The fields for flags are set only when the
// command line has been parsed, so a command must read them in its Args or RunE function.
type App struct {
	// Args is the command line as typed, without the program's name.
	Args []string
	// Version is the program's version, which a host reports to its fleet.
	Version string
	// OwnsProcess is true if the command may change process-wide state, such as signal handlers or the memory limit. It
	// is false in tests, which run commands and hosts in one process.
	OwnsProcess bool
	// Started becomes true once the command line has been parsed and its arguments are valid. Any error before that
	// point is reported as a usage error.
	Started bool

	// In, Out and Err are stdin, stdout and stderr. Err replaces control characters, so any text is safe there.
	In       io.Reader
	Out, Err io.Writer
	// Screen is the raw stderr, without the filter that removes control characters from Err. The progress line needs
	// the raw stream for its escape sequences.
	Screen io.Writer
	// OutIsTerminal is true if stdout is a terminal. Output is then formatted for a person, and message bodies lose
	// their control characters. A pipe or a file gets the bodies unchanged.
	OutIsTerminal bool
	// Interactive is true if stdin, stdout and stderr are all terminals, so that a person can answer a question.
	Interactive bool
	// hostOutput holds the buffers that BufferOutput has installed. It is nil unless the command runs hosts.
	hostOutput *hostOutput

	// JSON is the value of --json.
	JSON bool
	// Timeout is the value of --timeout, or 0 if the flag was not given. TimeoutOr applies a default.
	Timeout time.Duration
	// Tenant is the tenant from --tenant, from TIERQ_TENANT or from an argument TENANT/QUEUE. If it is empty, the
	// token's own tenant applies.
	Tenant string

	addr string
	// ordered caches the addresses of --addr, with the best host first.
	ordered []string
	tls     tlsFlags
	auth    authFlags
}

// DefaultAddr is the API address that clients and local hosts use if no other is given.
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

// Note prints text on stderr as one line with the prefix "tierq: ". If this run names a tenant, Note adds --tenant to
// the commands that the text suggests, so that the user can copy them as they are.
func (a *App) Note(text string) {
	text = connection.ForFlags(advice.Within(a.Tenant, text))
	fmt.Fprintln(a.Err, "tierq: "+strings.Join(strings.Fields(text), " "))
}
