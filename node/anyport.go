package node

import (
	"cmp"
	"fmt"
	"net"
	"slices"
	"strconv"

	"github.com/tierq/tierq/host"
	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/internal/network"
)

// anyLoopbackPort lets the host choose a free port.
const anyLoopbackPort = "127.0.0.1:0"

// anyPort reports whether addr has port 0, which leaves the choice to the host.
func anyPort(addr string) bool { return portOf(addr) == "0" }

func portOf(addr string) string {
	_, port, _ := net.SplitHostPort(addr)
	return port
}

// fillPort gives an address with port 0 the port of another address.
func fillPort(addr *string, from string) {
	if name, port, _ := net.SplitHostPort(*addr); port == "0" {
		*addr = net.JoinHostPort(name, portOf(from))
	}
}

// defaultBeside returns the default of an address that was left out. Beside an API with port 0 it is a free port too,
// or two such hosts would collide.
func defaultBeside(api, usual string) string {
	if anyPort(api) {
		return anyLoopbackPort
	}
	return usual
}

// anyPortProblems refuses port 0 if others could not find the port that the host chooses.
func (c *Config) anyPortProblems() (problems []error) {
	for i, h := range c.Hosts {
		for _, a := range (Listen{Raft: h.Raft, Peer: h.Peer}).keyed() {
			if anyPort(a.addr) && !c.Single {
				problems = append(problems, fmt.Errorf("hosts[%d].%s: %s: only a single server can choose this port, "+
					"because the hosts of a fleet must find each other: name a port", i, a.key, a.addr))
			}
		}
	}
	self := c.Self()
	told := Listen{self.clientAddr(), self.Raft, self.Peer}.keyed()
	for i, l := range c.Listen.keyed() {
		if anyPort(l.addr) && told[i].addr != "" && !anyPort(told[i].addr) {
			problems = append(problems, fmt.Errorf("listen.%s: %s binds any port, but others are sent to %s: "+
				"name a port, or use port 0 in both addresses", l.key, l.addr, told[i].addr))
		}
	}
	return problems
}

// choosePorts replaces port 0 in this host's addresses. The API and admin listeners are bound already. The engine binds
// the Raft port itself, so the Raft and peer ports are chosen here: those of the last start, if they are free.
func (c *Config) choosePorts(ls Listeners) error {
	self := &c.Hosts[slices.IndexFunc(c.Hosts, func(h HostConfig) bool { return h.ID == c.Host })]
	if ls.API != nil {
		fillPort(&self.API, ls.API.Addr().String())
		fillPort(&c.Listen.API, ls.API.Addr().String())
	}
	if ls.Admin != nil {
		fillPort(&c.Admin, ls.Admin.Addr().String())
	}
	if ls.Peer != nil {
		fillPort(&self.Peer, ls.Peer.Addr().String())
		fillPort(&c.Listen.Peer, ls.Peer.Addr().String())
	}
	if !anyPort(self.Raft) && !anyPort(self.Peer) {
		return nil
	}
	known, err := host.KnownHosts(c.Data)
	if err != nil {
		return err
	}
	var last catalog.Host
	if i := slices.IndexFunc(known, func(h catalog.Host) bool { return h.ID == c.Host }); i >= 0 {
		last = known[i]
	}
	if err := choosePort(&self.Raft, &c.Listen.Raft, last.RaftAddr); err != nil {
		return err
	}
	return choosePort(&self.Peer, &c.Listen.Peer, last.PeerAddr)
}

// choosePort fills in the port of an address that others are told, and of the address that is bound for it.
func choosePort(told, listen *string, last string) error {
	bound := cmp.Or(*listen, *told)
	if anyPort(bound) {
		if fillPort(&bound, last); last == "" || !canBind(bound) {
			ports, err := FreePorts(1)
			if err != nil {
				return err
			}
			bound = ":" + strconv.Itoa(ports[0])
		}
	}
	fillPort(told, bound)
	fillPort(listen, bound)
	return nil
}

func canBind(addr string) bool {
	l, err := network.Listen(addr)
	return err == nil && l.Close() == nil
}

// Config returns the configuration with which the host runs. Defaults are filled in, and port 0 in the host's own
// addresses is replaced by the real port, so Open with the result starts the host again at the same addresses.
func (n *Node) Config() Config {
	c := n.cfg
	c.Hosts = slices.Clone(c.Hosts)
	return c
}
