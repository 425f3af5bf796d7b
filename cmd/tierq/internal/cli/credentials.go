package cli

import (
	"errors"
	"os"

	"github.com/spf13/pflag"

	"github.com/tierq/tierq/internal/connection"
	"github.com/tierq/tierq/node/notation"
	"github.com/tierq/tierq/queue/certs"
)

// tlsFlags holds the global flags that configure TLS for connections to the hosts' API. Giving any of them turns TLS
// on.
type tlsFlags struct {
	on                        bool
	ca, cert, key, serverName string
}

func (f *tlsFlags) register(fs *pflag.FlagSet, env connection.Settings) {
	fs.BoolVar(&f.on, "tls", false,
		"connect with TLS, and trust the system's CAs; --ca, --cert, --server-name and https:// also turn TLS on")
	fs.StringVar(&f.ca, "ca", env.Files.CA,
		"PEM file of the CA that signed the hosts' certificates (env TIERQ_CA)")
	fs.StringVar(&f.cert, "cert", env.Files.Cert,
		"PEM file of the client certificate, if the fleet requires mutual TLS, or mTLS (env TIERQ_CERT)")
	fs.StringVar(&f.key, "cert-key", env.Files.Key,
		"PEM file of the client certificate's private key (env TIERQ_CERT_KEY)")
	fs.StringVar(&f.serverName, "server-name", env.ServerName,
		"name to verify in the hosts' certificates, instead of the address (env TIERQ_SERVER_NAME)")
}

// flagNames tells package connection the names of the flags, so that its errors can name the flag that is wrong.
var flagNames = connection.Names{
	Addr: "--addr", ServerName: "--server-name", TokenFile: "--token-file",
	Files: certs.Files{CA: "--ca", Cert: "--cert", Key: "--cert-key"},
}

// connection returns the connection settings from the global flags. A flag that was not given takes its value from the
// environment.
func (a *App) connection() connection.Settings {
	s := connection.FromEnv()
	s.Addr, s.TLS, s.ServerName = a.addr, a.tls.on, a.tls.serverName
	s.Files = certs.Files{CA: a.tls.ca, Cert: a.tls.cert, Key: a.tls.key}
	s.TokenFile, s.Tenant = a.auth.file, a.Tenant
	return s
}

// authFlags holds the global flag that says where the access token is. No flag takes the token itself, because every
// user of the machine can see a command line.
type authFlags struct {
	file string
	// text caches the token. It is nil until readCredentials has run.
	text *string
}

func (f *authFlags) register(fs *pflag.FlagSet, env connection.Settings) {
	fs.StringVar(&f.file, "token-file", env.TokenFile,
		"file that contains the access token, if the fleet requires one (env TIERQ_TOKEN_FILE, or TIERQ_TOKEN for "+
			"the token itself)")
}

// readCredentials validates --tenant, and reads and caches the initial token. The token is read only once, because a
// command may create several clients, and the token file may be a pipe.
func (a *App) readCredentials() error {
	if a.auth.text != nil {
		return nil
	}
	if a.Tenant != "" {
		if err := CheckName("tenant", a.Tenant); err != nil {
			return err
		}
	}
	token, err := a.connection().ReadToken(flagNames)
	if errors.Is(err, notation.ErrNoToken) {
		a.Note("warning: " + err.Error())
	} else if err != nil {
		return Usagef("%v", err)
	}
	a.auth.text = &token
	a.WarnIfReadable("--token-file", a.auth.file)
	a.WarnIfReadable("--cert-key", a.tls.key)
	return nil
}

// TokenSource returns a suffix for an authentication error that says where the token came from: a file, or TIERQ_TOKEN.
// It returns "" if no token was given.
func (a *App) TokenSource() string {
	switch {
	case a.auth.file != "":
		return " (the token is from " + a.auth.file + ")"
	case os.Getenv("TIERQ_TOKEN") != "":
		return " (the token is from TIERQ_TOKEN)"
	}
	return ""
}
