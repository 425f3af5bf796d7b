package node

import (
	"crypto/x509"
	"fmt"
	"net"
	"os"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/tierq/tierq/node/doctor"
	"github.com/tierq/tierq/node/internal/address"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/certs"
)

// The rules for a configuration that starts, but does not do what it seems to mean. `tierq config check`, the start and
// `tierq doctor` all use them. Each warning begins with its key, and names the fix.

// expiryNotice is how long before its end a certificate gets a warning. The alert TierQCertificateEnds agrees.
const expiryNotice = 14 * 24 * time.Hour

// valueWarnings are the rules that need no other file.
func (c *Config) valueWarnings() []string {
	return slices.Concat(c.addressWarnings(), c.loopbackWarnings(), c.securityWarnings(), c.Auth.ruleWarnings(),
		c.memoryWarnings(), c.placementWarnings())
}

func (c *Config) securityWarnings() (warnings []string) {
	warnIf := func(wrong bool, text string) {
		if wrong {
			warnings = append(warnings, text)
		}
	}
	bound := c.Bound()
	warnIf(c.Auth != nil && !c.Auth.Required && c.hasLogin(),
		"auth: `required` is not true, so tokens are ignored and every caller is an operator: add `required: true`")
	warnIf(c.Auth == nil && c.APITLS != nil && c.APITLS.CA == "" && !address.Loopback(bound.API) &&
		!slices.Contains(c.Insecure, "api"),
		"api_tls: TLS encrypts the API, but everybody who reaches the port is an operator: set `auth.required` and "+
			"`auth.operator_token_file`, or write `auth: {required: false}` if you intend that")
	warnIf(c.needsTokens() && c.TLS == nil && !address.Loopback(bound.Peer),
		"auth.required: without `tls`, anybody who reaches the peer port can call as any tenant, with no token: "+
			"give the hosts certificates")
	warnIf(c.TLSRequireHostIDs && c.TLS == nil,
		"tls_require_host_ids: the key has no effect without `tls`: give the hosts certificates, or remove the key")
	return warnings
}

// hasLogin reports whether the file itself names a way to get rights.
func (c *Config) hasLogin() bool {
	return c.Auth != nil && (c.Auth.OperatorTokenFile != "" || c.Auth.Issuers != nil && len(*c.Auth.Issuers) > 0)
}

// loopbackWarnings names a loopback address in a fleet that is on several machines.
func (c *Config) loopbackWarnings() (warnings []string) {
	remote := func(h HostConfig) bool { return !address.Loopback(h.Peer) && !address.Unspecified(h.Peer) }
	other := slices.IndexFunc(c.Hosts, remote)
	for i, h := range c.Hosts {
		for _, a := range (Listen{Raft: h.Raft, Peer: h.Peer}).keyed()[1:] {
			if other >= 0 && len(c.Hosts) > 1 && address.Loopback(a.addr) {
				warnings = append(warnings, fmt.Sprintf("hosts[%d].%s: %s is a loopback address, but host %d is at "+
					"%s: write the address at which the other machines reach host %d",
					i, a.key, a.addr, c.Hosts[other].ID, c.Hosts[other].Peer, h.ID))
			}
		}
	}
	return warnings
}

// fileWarnings are the rules about the certificates and secrets, which can change while a host runs.
func (c *Config) fileWarnings(stores certStores, now time.Time) (warnings []*tierqv1.HostWarning) {
	for _, text := range slices.Concat(c.certificateWarnings(stores), c.secretWarnings(), c.lockOutWarnings()) {
		warnings = append(warnings, newWarning(doctor.WarningConfig, text))
	}
	var last certs.Expiry
	for _, s := range []*certs.Store{stores.peerCerts, stores.apiCerts} {
		if s == nil {
			continue
		}
		if e := s.Expiry(); e.Time.Sub(now) < expiryNotice && e.File != last.File {
			warnings, last = append(warnings, expiryWarning(e, now)), e
		}
	}
	return warnings
}

func expiryWarning(e certs.Expiry, now time.Time) *tierqv1.HostWarning {
	kind, verb, what := doctor.WarningCertificateExpiring, "expires", "the certificate"
	if !now.Before(e.Time) {
		kind, verb = doctor.WarningCertificateExpired, "expired"
	}
	if e.CA != "" {
		what = fmt.Sprintf("the CA %.100q", e.CA)
	}
	return newWarning(kind, fmt.Sprintf("%s: %s in %s %s at %s: renew it",
		e.Name, what, e.File, verb, e.Time.UTC().Format(time.RFC3339)))
}

func (c *Config) certificateWarnings(stores certStores) (warnings []string) {
	self := c.Self()
	if s := stores.peerCerts; s != nil && len(c.Hosts) > 1 {
		if missing := missingNames(s.Certificate(), self.Raft, self.Peer); missing != "" {
			warnings = append(warnings, fmt.Sprintf("tls.cert: %s %s, so the other hosts refuse it: issue it with "+
				"this host's raft and peer address as subject alternative name", c.TLS.Cert, missing))
		}
	}
	if stores.apiCerts == nil {
		return warnings
	}
	cert := stores.apiCerts.Certificate()
	if missing := missingNames(cert, self.clientAddr()); missing != "" && len(c.Hosts) > 1 {
		warnings = append(warnings, fmt.Sprintf("api_tls.cert: %s %s, so clients that are sent to this host refuse "+
			"it: add that subject alternative name, or set this host's `api` to none", c.APITLS.Cert, missing))
	} else if len(cert.DNSNames)+len(cert.IPAddresses) == 0 {
		warnings = append(warnings, fmt.Sprintf("api_tls.cert: %s has no subject alternative name, so clients refuse "+
			"it: issue it with the name that they call", c.APITLS.Cert))
	}
	serves := func(u x509.ExtKeyUsage) bool { return u == x509.ExtKeyUsageServerAuth || u == x509.ExtKeyUsageAny }
	if len(cert.ExtKeyUsage) > 0 && !slices.ContainsFunc(cert.ExtKeyUsage, serves) {
		warnings = append(warnings, fmt.Sprintf("api_tls.cert: %s is not valid for servers, so clients refuse it: "+
			"issue it with the extended key usage serverAuth", c.APITLS.Cert))
	}
	if c.TLS != nil && c.APITLS.CA != "" && !c.TLSRequireHostIDs && sameContent(c.TLS.CA, c.APITLS.CA) {
		warnings = append(warnings, "api_tls.ca: this is also the CA of `tls`, so every client's certificate is "+
			"trusted as a host: use another CA for clients, or set `tls_require_host_ids`")
	}
	return warnings
}

// missingNames says which hosts of the addresses a certificate lacks, or returns "".
func missingNames(cert *x509.Certificate, addresses ...string) string {
	var missing []string
	for _, a := range addresses {
		name, _, err := net.SplitHostPort(a)
		if err == nil && !address.Unspecified(a) && cert.VerifyHostname(name) != nil {
			missing = append(missing, name)
		}
	}
	if len(missing) == 0 {
		return ""
	}
	has := slices.Clone(cert.DNSNames)
	for _, ip := range cert.IPAddresses {
		has = append(has, ip.String())
	}
	names := "a common name does not count"
	if len(has) > 0 {
		names = fmt.Sprintf("it has %.200q", strings.Join(has, ", "))
	}
	return fmt.Sprintf("lacks the name %s (%s)", strings.Join(slices.Compact(missing), " and "), names)
}

// lockOutWarnings spares a host with data, because its fleet may have tokens by now.
func (c *Config) lockOutWarnings() []string {
	if !c.needsTokens() || c.hasLogin() || c.Self().Role != RoleFull || holdsData(c.Data) {
		return nil
	}
	return []string{"auth.required: a new fleet has no tokens, so nobody can log in to create one: " +
		"set `auth.operator_token_file`"}
}

// secretFiles returns the keys and paths of the files that hold secrets.
func (c *Config) secretFiles() (files [][2]string) {
	if c.Auth != nil && c.Auth.OperatorTokenFile != "" {
		files = append(files, [2]string{"auth.operator_token_file", c.Auth.OperatorTokenFile})
	}
	if c.TLS != nil {
		files = append(files, [2]string{"tls.key", c.TLS.Key})
	}
	if c.APITLS != nil && (c.TLS == nil || c.TLS.Key != c.APITLS.Key) {
		files = append(files, [2]string{"api_tls.key", c.APITLS.Key})
	}
	return files
}

// secretWarnings names the secrets that other users can read. A file of root may be readable by its group: that is how
// Kubernetes and Debian give a secret to a service.
func (c *Config) secretWarnings() (warnings []string) {
	for _, file := range c.secretFiles() {
		info, err := os.Stat(file[1])
		if err != nil || !info.Mode().IsRegular() {
			continue
		}
		others := os.FileMode(0o044)
		if owner, ok := info.Sys().(*syscall.Stat_t); ok && owner.Uid == 0 && os.Geteuid() != 0 {
			others = 0o004
		}
		if info.Mode()&others != 0 {
			warnings = append(warnings, fmt.Sprintf("%s: other users can read %s, which has the mode %v: "+
				"run `chmod 600` on the file", file[0], file[1], info.Mode()))
		}
	}
	return warnings
}
