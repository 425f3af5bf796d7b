package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"go.uber.org/zap"

	"github.com/tierq/tierq/host/freeport"
	"github.com/tierq/tierq/node/internal/address"
	"github.com/tierq/tierq/node/internal/console"
)

// DevConfig configures a fleet in one process for development.
type DevConfig struct {
	// Dir holds the three hosts' data. Defaults to ./tierq-data.
	Dir string
	// API and Admin are the addresses of host 1. Default to 127.0.0.1:7188 and 127.0.0.1:7191. The others get free ports.
	// Port 0 is any free port, which Dev.Nodes[0] then tells. With port 0 in API, Admin defaults to a free port too.
	API, Admin string
	// BrowserAllow is Config.BrowserAllow of all hosts, separated by commas.
	BrowserAllow string
	// Log is the level for the log on stderr. Defaults to warn.
	Log string
	// Version is the program's, as it is shown to operators.
	Version string
	// Out gets what to try next, once the fleet serves. Defaults to nowhere.
	Out io.Writer
	// Insecure lets API and Admin be other than loopback addresses. The fleet has neither TLS nor tokens. With such an
	// API address, clients are told no other address, so one mapped port is enough.
	Insecure bool
	// Program is how the commands in Out begin, and ProgramAddr the address that they call without --addr. Default to
	// tierq and 127.0.0.1:7188.
	Program, ProgramAddr string
}

const devAPI = "127.0.0.1:7188"

func (c *DevConfig) ensureDefaults() {
	c.Dir, c.API = flagDirectory(cmp.Or(c.Dir, "tierq-data")), cmp.Or(c.API, devAPI)
	c.Admin = cmp.Or(c.Admin, defaultBeside(c.API, singleAdmin))
}

// Validate checks the addresses. Its errors name the field.
func (c DevConfig) Validate() error {
	c.ensureDefaults()
	return checkListenOptions("DevConfig", c.API, c.Admin, c.Insecure, "a development fleet")
}

// onePort reports whether clients may come from where the loopback port of host 2 is out of reach.
func (c *DevConfig) onePort() bool { return !address.Loopback(c.API) }

// hostConfig returns the configuration of one of the fleet's hosts.
func (c *DevConfig) hostConfig(h HostConfig, hosts []HostConfig) Config {
	cfg := Config{
		Host: h.ID, Data: filepath.Join(c.Dir, "host-"+itoa(h.ID)), Hosts: slices.Clone(hosts), Admin: "127.0.0.1:0",
		Log: c.Log, Version: c.Version, Listen: Listen{API: h.API}, dev: true,
		BrowserAllow: strings.Fields(strings.ReplaceAll(c.BrowserAllow, ",", " ")),
	}
	if h.ID == 1 {
		cfg.Listen.API, cfg.Admin = bothLoopbacks(c.API), bothLoopbacks(c.Admin)
	}
	if c.Insecure {
		cfg.Insecure = []string{"api", "admin"}
	}
	if c.onePort() {
		cfg.Hosts[0].API, cfg.Hosts[1].API = NoAddress, NoAddress
	}
	return cfg
}

// bothLoopbacks turns 127.0.0.1 into localhost, for which a host binds ::1 too.
func bothLoopbacks(addr string) string {
	if port, ok := strings.CutPrefix(addr, "127.0.0.1:"); ok {
		return "localhost:" + port
	}
	return addr
}

// Dev is a running development fleet: two full hosts and a witness.
type Dev struct {
	Nodes []*Node
}

// RunDev runs a development fleet until ctx ends.
func RunDev(ctx context.Context, c DevConfig) error {
	procs()
	if c.Log == "" {
		c.Log = "warn"
	}
	if c.Out == nil {
		c.Out = io.Discard
	}
	log, err := NewLogger(c.Log)
	if err != nil {
		problem := fmt.Sprintf("%q is not a level: use debug, info, warn or error", c.Log)
		return &optionError{"DevConfig.Log: " + problem, "log: " + problem}
	}
	defer func() { _ = log.Sync() }()
	d, err := OpenDev(c, log)
	if err != nil {
		return err
	}
	ready, cancel := context.WithTimeout(ctx, 60*time.Second)
	defer cancel()
	for _, n := range d.Nodes {
		if err := n.AwaitReady(ready); err != nil {
			if ctx.Err() != nil {
				return d.Close()
			}
			return errors.Join(fmt.Errorf("the fleet did not form: %w", err), d.Close())
		}
	}
	d.announce(c)
	<-ctx.Done()
	_, _ = fmt.Fprintln(c.Out, "stopping")
	return d.Close()
}

// OpenDev opens the three hosts of a development fleet on real loopback TCP. A nil log logs nothing.
func OpenDev(c DevConfig, log *zap.Logger) (_ *Dev, err error) {
	c.ensureDefaults()
	if err := c.Validate(); err != nil {
		return nil, err
	}
	hosts, err := devHosts(c)
	if err != nil {
		return nil, err
	}
	d := &Dev{}
	defer func() {
		if err != nil {
			err = errors.Join(err, d.Close())
		}
	}()
	for _, h := range hosts {
		n, err := Open(c.hostConfig(h, hosts), Listeners{}, log)
		if err != nil {
			return d, fmt.Errorf("host %d: %w", h.ID, err)
		}
		d.Nodes = append(d.Nodes, n)
	}
	return d, nil
}

// devHosts lists the fleet: host 1 at the given address, everything else on free ports.
func devHosts(c DevConfig) ([]HostConfig, error) {
	if err := os.MkdirAll(c.Dir, 0o700); err != nil {
		return nil, err
	}
	ports, err := FreePorts(8)
	if err != nil {
		return nil, err
	}
	at := func(i int) string { return fmt.Sprintf("127.0.0.1:%d", ports[i]) }
	return []HostConfig{
		{ID: 1, Role: RoleFull, Raft: at(0), Peer: at(1), API: c.API, Domain: "a"},
		{ID: 2, Role: RoleFull, Raft: at(2), Peer: at(3), API: at(4), Domain: "b"},
		{ID: 3, Role: RoleWitness, Raft: at(5), Peer: at(6), Domain: "c"},
	}, nil
}

// FreePorts returns n different loopback ports that were free a moment ago.
func FreePorts(n int) ([]int, error) {
	var ports []int
	for range n {
		p, err := freeport.Get()
		if err != nil {
			return nil, err
		}
		ports = append(ports, p)
	}
	return ports, nil
}

// Close stops the hosts together.
func (d *Dev) Close() error {
	errs := make([]error, len(d.Nodes))
	var wg sync.WaitGroup
	for i, n := range d.Nodes {
		wg.Go(func() { errs[i] = n.stop() })
	}
	wg.Wait()
	return errors.Join(errs...)
}

// announce prints the fleet's addresses, and commands that work as they are printed.
func (d *Dev) announce(c DevConfig) {
	c.ensureDefaults()
	one, admin := d.Nodes[0], "off"
	if a := one.AdminAddr(); a != nil {
		admin = "http://" + dialAddr(a)
	}
	api, second, note := dialAddr(one.APIAddr()), "API "+d.Nodes[1].APIAddr().String(), ""
	if c.onePort() {
		second = "reached through host 1"
		listens := c.API
		fillPort(&listens, api)
		note = fmt.Sprintf("\nHost 1 listens on %s, without TLS or tokens. Clients need only that port.\n"+
			"From another machine, or outside a container, give --addr the address that leads there.\n", listens)
	}
	flag := ""
	if api != cmp.Or(c.ProgramAddr, devAPI) {
		flag = " --addr " + api
		if strings.HasPrefix(api, "[") { // a pattern to the shell
			flag = " --addr '" + api + "'"
		}
	}
	_, _ = fmt.Fprintf(c.Out, `TierQ development fleet: 2 full hosts and a witness in this process, data in %s

  host 1  full     API %s   admin %s
  host 2  full     %s
  host 3  witness

  console          http://%[2]s%[8]s
%[5]s
Try in another terminal, in this directory:

  %[6]s queue create orders%[7]s
  %[6]s send orders "hello"%[7]s
  %[6]s receive orders --ack%[7]s
  %[6]s leader get orders%[7]s
  %[6]s doctor%[7]s

Ctrl-C stops it; the data stay.
`, c.Dir, api, admin, second, note, cmp.Or(c.Program, "tierq"), flag, console.Path)
}

// dialAddr is where a program on this machine reaches a listener.
func dialAddr(bound net.Addr) string {
	if !address.Unspecified(bound.String()) {
		return bound.String()
	}
	_, port, _ := net.SplitHostPort(bound.String())
	return net.JoinHostPort("127.0.0.1", port)
}
