package fleetdir

import (
	"crypto"
	"crypto/x509"
	"crypto/x509/pkix"
	"fmt"
	"net"
	"net/netip"
	"net/url"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/tierq/tierq/node"
)

const (
	// MaxHosts bounds the hosts of a directory, and MaxSANs the further names of one request.
	MaxHosts = 100
	MaxSANs  = 100

	// A host has four ports in a row: API, Raft, peer and admin. Hosts on one machine are localPortStep apart.
	defaultPort   = 7188
	portsPerHost  = 4
	localPortStep = 100
)

// Host is a host with a folder.
type Host struct {
	node.HostConfig
	// Folder is the name of its folder in hosts/. That is the machine's name, unless the host is Local.
	Folder string

	name string
	port int // of the API, also on a witness
	cert *x509.Certificate
	sans []string // the certificate's names, without name
}

// Local reports whether the host runs on this machine, directly from its folder.
func (h *Host) Local() bool {
	ip, _ := netip.ParseAddr(h.name)
	return h.name == "localhost" || ip.IsLoopback()
}

// Expires is the end of the host's certificate.
func (h *Host) Expires() time.Time { return h.cert.NotAfter }

// parse returns the new hosts, whose ids follow lastID.
func (r Hosts) parse(existing []Host, lastID uint64) ([]Host, error) {
	all := slices.Clone(existing)
	if n := len(all) + len(r.Full) + len(r.Witnesses); n > MaxHosts {
		return nil, refusef("%d hosts are too many: a directory has at most %d", n, MaxHosts)
	}
	for i, text := range slices.Concat(r.Full, r.Witnesses) {
		role := node.RoleFull
		if i >= len(r.Full) {
			role = node.RoleWitness
		}
		h, err := parseHost(text, lastID+uint64(i)+1, role)
		for _, other := range all {
			if err == nil {
				err = h.conflict(other)
			}
		}
		if err != nil {
			return nil, refusef("--%s %.80q: %v", role, text, err)
		}
		all = append(all, h)
	}
	return all[len(existing):], checkSANs(r.SANs)
}

var hostName = regexp.MustCompile(`^([a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?\.)*[a-z]([a-z0-9-]{0,61}[a-z0-9])?$`)

func isHostName(name string) bool { return len(name) <= 253 && hostName.MatchString(name) }

func parseHost(text string, id uint64, role node.Role) (Host, error) {
	name, port, hasPort := strings.Cut(strings.ToLower(strings.TrimSpace(text)), ":")
	h := Host{HostConfig: node.HostConfig{ID: id, Role: role}, Folder: name, name: name, port: defaultPort}
	if h.Local() {
		h.Folder, h.port = fmt.Sprint("host-", id), defaultPort+localPortStep*int((id-1)%MaxHosts)
	}
	ip, _ := netip.ParseAddr(name)
	if !isHostName(name) && (!ip.Is4() || ip.IsUnspecified()) || strings.ContainsAny(port, ":/") {
		return h, InputError("write the DNS name or IPv4 address at which hosts and clients reach the machine")
	}
	if hasPort {
		if h.port, _ = strconv.Atoi(port); h.port < 1024 || h.port > 65536-portsPerHost {
			return h, refusef("the port must be from 1024 to %d", 65536-portsPerHost)
		}
	}
	if h.Raft, h.Peer = h.address(name, 1), h.address(name, 2); role == node.RoleFull {
		h.API = h.address(name, 0)
	}
	return h, nil
}

func (h *Host) address(name string, offset int) string {
	return fmt.Sprintf("%s:%d", name, h.port+offset)
}

func (h *Host) conflict(other Host) error {
	switch {
	case h.Local() != other.Local():
		return refusef("other machines cannot reach a loopback address, and host %d is at %s: "+
			"use loopback for all hosts or for none", other.ID, other.name)
	case h.Local() && max(h.port-other.port, other.port-h.port) < portsPerHost:
		return refusef("host %d uses the ports %d to %d: name other ports", other.ID, other.port,
			other.port+portsPerHost-1)
	case !h.Local() && (h.name == other.name || h.Folder == other.Folder):
		return refusef("that is the machine of host %d: give each host its own machine; to replace a lost host, "+
			"first delete its folder", other.ID)
	}
	return nil
}

func checkSANs(sans []string) error {
	if len(sans) > MaxSANs {
		return refusef("--san: %d names are too many: give at most %d", len(sans), MaxSANs)
	}
	for _, name := range sans {
		if net.ParseIP(name) == nil && !isHostName(strings.TrimPrefix(strings.ToLower(name), "*.")) {
			return refusef("--san %.80q: write a DNS name or an IP address, without a port", name)
		}
	}
	return nil
}

// issue returns the host's certificate. Its URI binds it to the host's id. A witness gets no further names, so that its
// key cannot pose as the fleet's API.
func (h *Host) issue(ca *authority, key crypto.PublicKey, sans []string, now time.Time) (pem []byte, err error) {
	template := x509.Certificate{
		Subject: pkix.Name{CommonName: fmt.Sprint("TierQ host ", h.ID)},
		URIs:    []*url.URL{{Scheme: "tierq", Path: fmt.Sprint("/", h.ID)}},
	}
	names := []string{h.name}
	if h.Role == node.RoleFull {
		names = slices.Concat(names, []string{"localhost", "127.0.0.1"}, sans)
	}
	slices.Sort(names)
	for _, name := range slices.Compact(names) {
		if ip := net.ParseIP(name); ip != nil {
			template.IPAddresses = append(template.IPAddresses, ip)
		} else {
			template.DNSNames = append(template.DNSNames, name)
		}
	}
	if h.cert, err = ca.sign(template, key, now); err != nil {
		return nil, err
	}
	return certificatePEM(h.cert), nil
}

// files returns the folder of a new host. A witness serves no clients, so it gets no token.
func (h *Host) files(ca *authority, config, token []byte, sans []string, now time.Time) (files, error) {
	key, keyPEM, err := newKey()
	if err != nil {
		return nil, err
	}
	cert, err := h.issue(ca, key.Public(), sans, now)
	all := files{
		"host.yaml": {config, public}, "host.pem": {cert, public}, "host.key": {keyPEM, secret},
		"ca.pem": {ca.bundle(), public},
	}
	if h.Role == node.RoleFull {
		all["operator.token"] = file{token, secret}
	}
	if !h.Local() {
		all["install"] = file{installScript, program}
	}
	return all, err
}

func readHost(folder string) (Host, error) {
	cfg, err := node.LoadConfig(filepath.Join(folder, "host.yaml"))
	if err != nil {
		return Host{}, err
	}
	h := Host{HostConfig: cfg.Self(), Folder: filepath.Base(folder)}
	name, port, _ := net.SplitHostPort(h.Raft)
	raftPort, _ := strconv.Atoi(port)
	h.name, h.port = name, raftPort-1
	chain, err := readCertificates(filepath.Join(folder, "host.pem"))
	if err != nil {
		return Host{}, err
	}
	h.cert = chain[0]
	h.sans = slices.Clone(h.cert.DNSNames)
	for _, ip := range h.cert.IPAddresses {
		h.sans = append(h.sans, ip.String())
	}
	h.sans = slices.DeleteFunc(h.sans, func(san string) bool { return san == name })
	return h, nil
}
