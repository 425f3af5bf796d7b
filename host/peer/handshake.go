package peer

import (
	"crypto/tls"
	"errors"
	"fmt"
	"time"

	"github.com/tierq/tierq/queue/certs"
)

// handshakeMemory is how long a failed handshake explains why a host does not answer. A refused client certificate can
// also look like a broken connection, so not every failed call repeats the cause.
const handshakeMemory = 10 * time.Second

type failedHandshake struct {
	at   time.Time
	text string
}

// noteHandshake takes the result of a call.
func (p *pool) noteHandshake(address string, err error) {
	if err == nil {
		if p.handshake.Load() != nil {
			p.handshake.Store(nil)
		}
	} else if text := explainHandshake(err); text != "" {
		p.handshake.Store(&failedHandshake{time.Now(), fmt.Sprintf("TLS with %s fails: %s", address, text)})
	}
}

// explainHandshake returns "" unless the other host has answered the handshake, and one side has refused the other.
func explainHandshake(err error) string {
	var untrusted *tls.CertificateVerificationError
	var record tls.RecordHeaderError
	switch {
	case errors.As(err, &untrusted):
		return fmt.Sprintf("this host refuses its certificate (%.300v)", untrusted.Err)
	case certs.Refused(err):
		return fmt.Sprintf("it refuses this host's certificate (%.300v)", err)
	case errors.As(err, &record):
		return "it does not speak TLS: set `tls` on all hosts or on none"
	}
	return ""
}

// FailedHandshake says why TLS with a host has failed just now, or returns "".
func (p *Peers) FailedHandshake(hostID uint64) string {
	found, called := p.pools.Load(poolKey{hostID: hostID})
	if !called {
		return ""
	}
	if f := found.(*pool).handshake.Load(); f != nil && time.Since(f.at) < handshakeMemory {
		return f.text
	}
	return ""
}
