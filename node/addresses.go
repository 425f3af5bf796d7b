package node

import (
	"cmp"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"

	"github.com/tierq/tierq/node/internal/address"
)

// NoAddress as HostConfig.API says that clients are told no address of the host, as behind a mapped port or a load
// balancer. Every full host then forwards consumers, so a client needs only the address that it has. The host's own
// file names what to bind in Listen.API.
const NoAddress = "none"

// Listen names what this host binds, if that differs from the addresses that others are told. Each field defaults to
// the address in this host's entry of Config.Hosts.
type Listen struct {
	API  string `yaml:"api"`
	Raft string `yaml:"raft"`
	Peer string `yaml:"peer"`
}

// raft is the Raft address for the engine, which takes none without a host.
func (l Listen) raft() string {
	if strings.HasPrefix(l.Raft, ":") {
		return "0.0.0.0" + l.Raft
	}
	return l.Raft
}

// Bound returns the addresses that this host binds. A witness has no API address.
func (c *Config) Bound() Listen {
	self := c.Self()
	return Listen{
		API:  cmp.Or(c.Listen.API, self.clientAddr()),
		Raft: cmp.Or(c.Listen.Raft, self.Raft),
		Peer: cmp.Or(c.Listen.Peer, self.Peer),
	}
}

// clientAddr is the API address for the catalog.
func (h *HostConfig) clientAddr() string {
	if h.API == NoAddress {
		return ""
	}
	return h.API
}

// UnspecifiedAddress reports whether addr can be bound but not told to others: 0.0.0.0:7188, [::]:7188 or :7188.
func UnspecifiedAddress(addr string) bool { return address.Unspecified(addr) }

// keyedAddress is one of a host's three addresses, with its key.
type keyedAddress struct{ key, addr string }

func (l Listen) keyed() []keyedAddress {
	return []keyedAddress{{"api", l.API}, {"raft", l.Raft}, {"peer", l.Peer}}
}

// listenProblems checks the key `listen`.
func (c *Config) listenProblems() (problems []error) {
	bad := func(format string, args ...any) { problems = append(problems, fmt.Errorf(format, args...)) }
	bound := append(c.Bound().keyed(), keyedAddress{"admin", c.Admin})
	for _, l := range c.Listen.keyed() {
		if l.addr == "" {
			continue
		}
		_, port, _ := net.SplitHostPort(l.addr)
		if _, err := strconv.ParseUint(port, 10, 16); err != nil {
			bad("listen.%s: %q is not HOST:PORT: write an address like 0.0.0.0:7188", l.key, l.addr)
		}
		for _, other := range bound {
			if other.key != l.key && other.addr == l.addr && !anyPort(l.addr) {
				bad("listen.%s: the %s listener binds %s too: give each its own port", l.key, other.key, l.addr)
			}
		}
	}
	switch self := c.Self(); {
	case self.Role == RoleWitness && c.Listen.API != "":
		bad("listen.api: a witness has no queue listener: remove it")
	case self.Role == RoleFull && self.API == NoAddress && c.Listen.API == "":
		bad("listen.api is missing: with `api: none`, name the address that this host binds")
	}
	return problems
}

// bindProblems refuses listeners beyond loopback until TLS protects them or Insecure names them.
func (c *Config) bindProblems() []error {
	problems := append(c.listenProblems(), c.anyPortProblems()...)
	for _, n := range c.Insecure {
		if !slices.Contains([]string{"api", "raft", "peer", "admin"}, n) {
			problems = append(problems, fmt.Errorf(
				"insecure: %.80q: use api, raft, peer or admin, or a list like [api, admin]", n))
		}
	}
	check := func(name, addr string) {
		_, _, err := net.SplitHostPort(addr)
		if err == nil && !slices.Contains(c.Insecure, name) && !address.Loopback(addr) {
			problems = append(problems, fmt.Errorf("%s: %s is not a loopback address and TLS does not protect it: "+
				"%sadd %q to `insecure` to accept plain text there", name, addr, tlsFix[name], name))
		}
	}
	bound := c.Bound()
	if c.TLS == nil {
		check("raft", bound.Raft)
		check("peer", bound.Peer)
	}
	if c.APITLS == nil {
		check("api", bound.API)
	}
	check("admin", c.Admin)
	return problems
}

// tlsFix is how a listener gets TLS; the admin listener has none.
var tlsFix = map[string]string{
	"raft": "configure `tls`, or ", "peer": "configure `tls`, or ", "api": "configure `api_tls`, or ",
}

// addressWarnings names the addresses in Hosts that nobody can be sent to. A lone host sends nobody anywhere.
func (c *Config) addressWarnings() (warnings []string) {
	if len(c.Hosts) < 2 {
		return nil
	}
	for i, h := range c.Hosts {
		for _, told := range (Listen{h.API, h.Raft, h.Peer}).keyed() {
			if !address.Unspecified(told.addr) {
				continue
			}
			effect, who := "a host on another machine cannot reach it", "the other hosts reach"
			if told.key == "api" {
				effect, who = "it is not advertised to clients, and their calls are forwarded", "clients reach"
			}
			warnings = append(warnings, fmt.Sprintf("hosts[%d].%s: %s is an unspecified address, so %s: "+
				"write the address at which %s host %d, and move %s to listen.%s in that host's file",
				i, told.key, told.addr, effect, who, h.ID, told.addr, told.key))
		}
	}
	return warnings
}
