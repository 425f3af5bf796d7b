package main

import (
	"github.com/spf13/pflag"

	"github.com/tierq/tierq/internal/connection"
	"github.com/tierq/tierq/queue/certs"
)

// tlsFlags are how a client reaches API ports that have TLS. Any of them turns it on.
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

// flagNames are the flags of a connection, for errors.
var flagNames = connection.Names{
	Addr: "--addr", ServerName: "--server-name", TokenFile: "--token-file",
	Files: certs.Files{CA: "--ca", Cert: "--cert", Key: "--cert-key"},
}

// connection returns the settings of the flags, whose defaults come from the environment.
func (a *app) connection() connection.Settings {
	s := connection.FromEnv()
	s.Addr, s.TLS, s.ServerName = a.addr, a.tls.on, a.tls.serverName
	s.Files = certs.Files{CA: a.tls.ca, Cert: a.tls.cert, Key: a.tls.key}
	s.TokenFile, s.Tenant = a.auth.file, a.tenant
	return s
}
