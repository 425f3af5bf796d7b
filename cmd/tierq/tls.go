package main

import (
	"os"

	"github.com/spf13/pflag"

	"github.com/tierq/tierq/queue/certs"
)

// tlsFlags are how a client reaches API ports that have TLS. Any of them turns it on.
type tlsFlags struct {
	on                        bool
	ca, cert, key, serverName string
}

func (f *tlsFlags) register(fs *pflag.FlagSet) {
	fs.BoolVar(&f.on, "tls", false,
		"connect with TLS, and trust the system's CAs; --ca, --cert and --server-name also turn TLS on")
	fs.StringVar(&f.ca, "ca", os.Getenv("TIERQ_CA"),
		"PEM file of the CA that signed the hosts' certificates (env TIERQ_CA)")
	fs.StringVar(&f.cert, "cert", os.Getenv("TIERQ_CERT"),
		"PEM file of the client certificate, if the fleet requires mutual TLS, or mTLS (env TIERQ_CERT)")
	fs.StringVar(&f.key, "cert-key", os.Getenv("TIERQ_CERT_KEY"),
		"PEM file of the client certificate's private key (env TIERQ_CERT_KEY)")
	fs.StringVar(&f.serverName, "server-name", os.Getenv("TIERQ_SERVER_NAME"),
		"name to verify in the hosts' certificates, instead of the address (env TIERQ_SERVER_NAME)")
}

func (f *tlsFlags) wanted() bool {
	return f.on || f.ca != "" || f.cert != "" || f.key != "" || f.serverName != ""
}

// store is nil without TLS.
func (f *tlsFlags) store() (*certs.Store, error) {
	if !f.wanted() {
		return nil, nil
	}
	s, err := certs.Open(certs.Options{
		Files: certs.Files{Cert: f.cert, Key: f.key, CA: f.ca}, ServerName: f.serverName,
		Names: certs.Files{Cert: "--cert", Key: "--cert-key", CA: "--ca"},
	})
	if err != nil {
		return nil, usagef("%v", err)
	}
	return s, nil
}
