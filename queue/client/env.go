package client

import (
	"errors"
	"fmt"
	"log"

	"github.com/tierq/tierq/internal/connection"
	"github.com/tierq/tierq/internal/textfile"
	"github.com/tierq/tierq/queue/code"
)

// NewFromEnv is New with the result of OptionsFromEnv.
func NewFromEnv() (*Client, error) {
	o, err := OptionsFromEnv()
	if err != nil {
		return nil, err
	}
	return New(o)
}

// OptionsFromEnv returns the connection that the environment describes, exactly as the command tierq reads it. The
// other options stay at zero, for the caller to set before New.
//
//	TIERQ_ADDR                  addresses, separated by commas; defaults to 127.0.0.1:7188
//	TIERQ_TOKEN_FILE            a file with the token, which is read again as a TokenSource
//	TIERQ_TOKEN                 the token itself, if no file is named
//	TIERQ_TENANT                the tenant, for an operator's token
//	TIERQ_CA                    PEM file of the CA that signed the hosts' certificates; defaults to the system's roots
//	TIERQ_CERT, TIERQ_CERT_KEY  PEM files of the client certificate and its key
//	TIERQ_SERVER_NAME           the name to verify in the hosts' certificates, instead of the address
//
// Any of the last four variables turns TLS on, and so does an address that begins with https://. An error is
// INVALID_ARGUMENT, and names the variable.
func OptionsFromEnv() (Options, error) {
	s, names := connection.FromEnv(), connection.EnvNames
	o := Options{Addrs: s.Addrs(), Tenant: s.Tenant}
	var err error
	if o.TLS, err = s.OpenTLS(names); err != nil {
		return Options{}, invalidOptions(err)
	}
	if err = o.checkAddrs(); err != nil {
		return Options{}, invalidOptions(fmt.Errorf("%s: %w", names.Addr, err))
	}
	if o.Token, err = s.ReadToken(names); errors.Is(err, textfile.ErrNoToken) {
		log.Printf("tierq: warning: %v", err)
	} else if err != nil {
		return Options{}, invalidOptions(err)
	}
	o.TokenSource = s.Renewal(o.Token)
	return o, nil
}

func invalidOptions(err error) error {
	return &code.Error{Code: code.InvalidArgument, Effect: code.EffectNone, Text: err.Error(), Cause: err}
}
