package main

import (
	"cmp"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"
)

// options are the command's flags.
type options struct {
	tierq, old, only, rows, profiles    string
	duration, crowd, consume, rtt, rest time.Duration
	rounds, clients, fillMiB, rate      int
	tls                                 bool

	// args are the flags as they were given. The rest is for the older client (oldload.go).
	args                                      []string
	oldSource, oldLoad, turnPart, resultsFile string
}

// parseOptions reads and checks the flags. The help goes to out.
func parseOptions(args []string, out io.Writer) (*options, error) {
	o := &options{args: args}
	f := flag.NewFlagSet("bench", flag.ContinueOnError)
	f.SetOutput(out)
	f.StringVar(&o.tierq, "tierq", "", "the tierq binary; built if empty")
	f.StringVar(&o.old, "old", "", "an older tierq binary, which runs as the system old")
	f.StringVar(&o.oldSource, "old-source", "", "the source tree of -old, whose client then drives it")
	f.StringVar(&o.turnPart, "turn", "", "internal: only this part")
	f.StringVar(&o.resultsFile, "results", "", "internal: a file for the results of -turn")
	f.StringVar(&o.only, "only", "", "only these of tierq, 2+1, http2, 1gib, old, nats, rabbit, redis, engine, floor, "+
		"with commas between; all but tierq, old and nats take the parts after short only if they are named here")
	f.StringVar(&o.rows, "rows", "", "only these of the parts "+strings.Join(parts, ", ")+", or rows with this in "+
		"their name; a comma without a space after it separates choices; large, idle, cold and disk run only if chosen")
	f.DurationVar(&o.rtt, "rtt", 0, "add this time to every round trip, between hosts and to clients; needs root")
	f.IntVar(&o.rounds, "rounds", 1, "how often all rows are repeated; the median counts")
	f.DurationVar(&o.duration, "duration", 3*time.Second, "how long each short row is measured, after its warm-up")
	f.IntVar(&o.fillMiB, "fill", 2048, "the backlog, in MiB; 0 leaves it out")
	f.DurationVar(&o.consume, "consume", time.Minute, "how long the backlog is consumed at most")
	f.DurationVar(&o.rest, "rest", 10*time.Minute, "how long the hosts of the part disk are left alone")
	f.BoolVar(&o.tls, "tls", false, "TierQ uses TLS between its hosts and to its clients; the other systems do not")
	f.IntVar(&o.clients, "clients", 1000, "clients of the crowd; 0 leaves it out")
	f.DurationVar(&o.crowd, "crowd", time.Minute, "how long the crowd's rate must hold")
	f.IntVar(&o.rate, "rate", 0, "run the crowd at this many messages a second for the time of -crowd, "+
		"with no search, and no other row unless -rows names it")
	f.StringVar(&o.profiles, "profiles", "", "a directory for CPU profiles of the TierQ hosts and of the load")
	if err := f.Parse(args); err != nil {
		return nil, err
	}
	if f.NArg() > 0 {
		return nil, fmt.Errorf("%q is not a flag: quote a value that has spaces", f.Arg(0))
	}
	if err := errors.Join(o.checkBounds(), findProgram("-tierq", &o.tierq), findProgram("-old", &o.old)); err != nil {
		return nil, err
	}
	if o.profiles != "" {
		if err := os.MkdirAll(o.profiles, 0o755); err != nil {
			return nil, fmt.Errorf("-profiles: %w", err)
		}
	}
	return o, nil
}

func (o *options) checkBounds() error {
	const shortest, longest = 100 * time.Millisecond, 10 * time.Minute
	var noCrowd error
	if o.rate > 0 && o.clients == 0 {
		noCrowd = errors.New("-rate is the crowd's rate: set -clients to at least 1")
	}
	return errors.Join(noCrowd,
		between("-rounds", o.rounds, 1, 100),
		between("-fill", o.fillMiB, 0, 16<<10),
		between("-clients", o.clients, 0, 10_000),
		between("-rate", o.rate, 0, rateAt(topStep)),
		between("-rtt", o.rtt, 0, 100*time.Millisecond),
		between("-duration", o.duration, shortest, longest),
		between("-consume", o.consume, shortest, longest),
		between("-rest", o.rest, shortest, longest),
		between("-crowd", o.crowd, shortest, longest))
}

func between[T cmp.Ordered](name string, v, least, most T) error {
	if v < least || v > most {
		return fmt.Errorf("%s is %v: it must be from %v to %v", name, v, least, most)
	}
	return nil
}

// findProgram makes a program's path absolute, because servers run in directories of their own.
func findProgram(name string, path *string) (err error) {
	if *path == "" {
		return nil
	}
	if *path, err = exec.LookPath(*path); err != nil {
		return fmt.Errorf("%s: %w", name, err)
	}
	*path, err = filepath.Abs(*path)
	return err
}
