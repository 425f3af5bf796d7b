// Package connection has the settings with which a client reaches a fleet: addresses, TLS, token and tenant. The
// command and the Go client both read them here, so that one environment means the same to both.
package connection

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/tierq/tierq/internal/textfile"
	"github.com/tierq/tierq/queue/certs"
)

// DefaultAddr is the API address of `tierq dev`.
const DefaultAddr = "127.0.0.1:7188"

// Settings are the values as the user wrote them. An empty value is not set.
type Settings struct {
	Addr       string // addresses, separated by commas
	TLS        bool   // turns TLS on without another TLS setting
	Files      certs.Files
	ServerName string
	Token      string // unused if TokenFile is set
	TokenFile  string
	Tenant     string
}

// Names are what errors call the settings.
type Names struct {
	Addr, ServerName, TokenFile string
	Files                       certs.Files
}

// EnvNames are the environment's variables.
var EnvNames = Names{
	Addr: "TIERQ_ADDR", ServerName: "TIERQ_SERVER_NAME", TokenFile: "TIERQ_TOKEN_FILE",
	Files: certs.Files{CA: "TIERQ_CA", Cert: "TIERQ_CERT", Key: "TIERQ_CERT_KEY"},
}

// FromEnv reads the environment. It opens no file.
func FromEnv() Settings {
	n := EnvNames
	return Settings{
		Addr:       cmp.Or(os.Getenv(n.Addr), DefaultAddr),
		Files:      certs.Files{CA: os.Getenv(n.Files.CA), Cert: os.Getenv(n.Files.Cert), Key: os.Getenv(n.Files.Key)},
		ServerName: os.Getenv(n.ServerName),
		Token:      os.Getenv("TIERQ_TOKEN"),
		TokenFile:  os.Getenv(n.TokenFile),
		Tenant:     os.Getenv("TIERQ_TENANT"),
	}
}

// Addrs returns the addresses, without spaces and empty entries.
func (s Settings) Addrs() (addrs []string) {
	for addr := range strings.SplitSeq(s.Addr, ",") {
		if addr = strings.TrimSpace(addr); addr != "" {
			addrs = append(addrs, addr)
		}
	}
	return addrs
}

func (s Settings) hasScheme(scheme string) bool {
	return slices.ContainsFunc(s.Addrs(), func(addr string) bool { return strings.HasPrefix(addr, scheme+"://") })
}

// UsesTLS reports whether any TLS setting is given, or any address begins with https://.
func (s Settings) UsesTLS() bool {
	return s.TLS || s.Files != certs.Files{} || s.ServerName != "" || s.hasScheme("https")
}

// OpenTLS reads the certificate files. The store is nil without TLS, and trusts the system's roots without a CA.
func (s Settings) OpenTLS(n Names) (*certs.Store, error) {
	if !s.UsesTLS() {
		return nil, nil
	}
	if s.hasScheme("http") {
		return nil, fmt.Errorf("%s: an address begins with http://, but another address or a setting such as %s turns "+
			"TLS on: write https://, or remove the TLS settings", n.Addr, n.Files.CA)
	}
	return certs.Open(certs.Options{Files: s.Files, ServerName: s.ServerName, Names: n.Files})
}

// ReadToken returns the first token, or "" if none is set. The file may be a pipe, so call it once. The error for a
// file without a token wraps textfile.ErrNoToken, and deserves only a warning, because a fleet may require no token.
func (s Settings) ReadToken(n Names) (string, error) {
	if s.TokenFile != "" {
		token, err := textfile.ReadToken(s.TokenFile)
		if err != nil {
			return "", fmt.Errorf("%s: %w", n.TokenFile, err)
		}
		return token, nil
	}
	token, err := textfile.Token([]byte(s.Token))
	if err != nil && !errors.Is(err, textfile.ErrNoToken) {
		return "", fmt.Errorf("TIERQ_TOKEN %w", err)
	}
	return token, nil
}

// Renewal returns a function that reads the token file again. It is nil without a first token, and for a pipe, which
// can be read only once.
func (s Settings) Renewal(first string) func(context.Context) (string, error) {
	if info, err := os.Stat(s.TokenFile); first == "" || err != nil || !info.Mode().IsRegular() {
		return nil
	}
	return func(context.Context) (string, error) { return textfile.ReadToken(s.TokenFile) }
}
