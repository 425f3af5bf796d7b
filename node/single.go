package node

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"slices"

	"go.uber.org/zap"

	"github.com/tierq/tierq/host"
	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/node/internal/address"
)

// The addresses of a single server that names none.
const (
	singleAPI   = "127.0.0.1:7188"
	singleRaft  = "127.0.0.1:7189"
	singlePeer  = "127.0.0.1:7190"
	singleAdmin = "127.0.0.1:7191"
)

// defaultSingle fills in the id and the addresses that a single server's file leaves out.
func (c *Config) defaultSingle() {
	if !c.Single || len(c.Hosts) > 1 {
		return
	}
	if len(c.Hosts) == 0 {
		c.Hosts = []HostConfig{{}}
	}
	h := &c.Hosts[0]
	h.ID = cmp.Or(h.ID, c.Host, 1)
	c.Host = cmp.Or(c.Host, h.ID)
	if h.API == "" && c.Listen.API != "" {
		h.API = NoAddress
	}
	h.API = cmp.Or(h.API, singleAPI)
	api := cmp.Or(c.Listen.API, h.API)
	h.Raft, h.Peer = cmp.Or(h.Raft, defaultBeside(api, singleRaft)), cmp.Or(h.Peer, defaultBeside(api, singlePeer))
}

// sizeProblems refuses a list that is too short for a quorum, or that is not a single server's.
func (c *Config) sizeProblems(full int) (problems []error) {
	switch n := len(c.Hosts); {
	case c.Single && n > 1:
		return []error{fmt.Errorf("single: `hosts` lists %d hosts: remove `single`, or the other hosts", n)}
	case c.Single && full == 0:
		return []error{errors.New("single: a witness cannot run alone: use `role: full`")}
	case c.Single || n == 0:
		return nil
	}
	if full < 2 {
		problems = append(problems,
			fmt.Errorf("hosts: %d full host(s): a replicated queue needs at least two, and a witness or a third", full))
	}
	if len(c.Hosts) < 3 {
		problems = append(problems, fmt.Errorf("hosts: %d host(s): a quorum needs at least three (two full hosts and a "+
			"witness will do); one server without replicas takes `single: true`", len(c.Hosts)))
	}
	return problems
}

// SingleOptions describe a single server without a file.
type SingleOptions struct {
	// Data is the host's directory.
	Data string
	// API and Admin default to 127.0.0.1:7188 and 127.0.0.1:7191. Port 0 is any free port, which Node.APIAddr and
	// Node.AdminAddr then tell. With port 0 in API, Admin defaults to a free port too. Admin may be "off".
	API, Admin string
	// Insecure lets API and Admin bind other than loopback.
	Insecure bool
}

// Config returns the server's configuration. Its Raft and peer ports are on loopback: where they were at the last
// start, else 7189 and 7190 beside the default API port, else free ports.
func (o SingleOptions) Config() (Config, error) {
	o.Data = flagDirectory(o.Data)
	o.API, o.Admin = cmp.Or(o.API, singleAPI), cmp.Or(o.Admin, defaultBeside(o.API, singleAdmin))
	if err := checkListenOptions("SingleOptions", o.API, o.Admin, o.Insecure, "a server without a file"); err != nil {
		return Config{}, err
	}
	self, err := o.self()
	if err != nil {
		return Config{}, err
	}
	if !address.Loopback(o.API) { // The port may be mapped, so clients keep the address that they have.
		self.API = NoAddress
	}
	c := Config{Single: true, Data: o.Data, Admin: bothLoopbacks(o.Admin), Hosts: []HostConfig{self}}
	c.Listen.API = bothLoopbacks(o.API)
	if o.Insecure {
		c.Insecure = []string{"api", "admin"}
	}
	c.EnsureDefaults()
	return c, c.Validate()
}

func (o SingleOptions) self() (HostConfig, error) {
	self := HostConfig{ID: 1, API: o.API, Raft: singleRaft, Peer: singlePeer}
	known, err := host.KnownHosts(o.Data)
	if err != nil {
		return self, err
	}
	if i := slices.IndexFunc(known, func(h catalog.Host) bool { return h.ID == self.ID }); i >= 0 {
		last := known[i]
		self.Domain = last.Domain
		local := address.Loopback(last.RaftAddr) && address.Loopback(last.PeerAddr)
		if !local && len(known) > 1 {
			problem := fmt.Sprintf("the fleet of %s has %d hosts, which reach this host at %s: ",
				o.Data, len(known), last.PeerAddr)
			return self, &optionError{
				"SingleOptions.Data: " + problem + "open it with a Config that lists them in Hosts",
				"--single: " + problem + "start it with --config",
			}
		}
		if local && isFree(last.RaftAddr, o) && isFree(last.PeerAddr, o) {
			self.Raft, self.Peer = last.RaftAddr, last.PeerAddr
			return self, nil
		}
	}
	if _, port, _ := net.SplitHostPort(self.API); port == "7188" && isFree(self.Raft, o) && isFree(self.Peer, o) {
		return self, nil
	}
	ports, err := FreePorts(2)
	if err != nil {
		return self, err
	}
	self.Raft, self.Peer = fmt.Sprintf("127.0.0.1:%d", ports[0]), fmt.Sprintf("127.0.0.1:%d", ports[1])
	return self, nil
}

// isFree says whether an address can be bound, and the server's own listeners leave its port alone.
func isFree(addr string, o SingleOptions) bool {
	_, port, _ := net.SplitHostPort(addr)
	for _, own := range []string{o.API, o.Admin} {
		if _, taken, _ := net.SplitHostPort(own); taken == port {
			return false
		}
	}
	return canBind(addr)
}

// warnOfSingle says at the start what a single server lacks, or that its configuration is behind its fleet.
func warnOfSingle(cfg *Config, v *catalog.View, log *zap.Logger) {
	switch {
	case !cfg.Single:
	case len(v.Hosts()) > 1:
		log.Warn("other hosts have joined this single server: list them in `hosts` and remove `single`, " +
			"or this host forms a new fleet if its disk is ever lost")
	default:
		log.Info("a single server: every message is fsynced, on one disk only", zap.Int("data_copies", 1))
	}
}
