package client

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io"
	"net"
	"os"
	"sync"
	"time"

	"github.com/tierq/tierq/internal/connection"
	"github.com/tierq/tierq/internal/network"
	"github.com/tierq/tierq/queue/certs"
)

var (
	errWantsTLS = errors.New("it expects TLS: " + connection.TurnTLSOn)
	errNoHTTP2  = errors.New("it does not speak HTTP/2: turn HTTP/2 on in the proxy (h2c on a port without TLS), " +
		"or check the address")
)

// greetingTime is how long a new connection waits for the server's first frame, or four times as long as the dial. A
// server of another protocol objects at once, so a silent server gets the requests anyway.
const greetingTime = 250 * time.Millisecond

// dialPlain connects without TLS.
func dialPlain(ctx context.Context, d *net.Dialer, addr string) (net.Conn, error) {
	began := time.Now()
	conn, err := network.DialWith(ctx, d, addr)
	if err != nil {
		return nil, err
	}
	wait := max(greetingTime, 4*time.Since(began))
	return &greetedConn{Conn: conn, wait: wait, speaksTLS: func() bool { return speaksTLS(ctx, d, addr) }}, nil
}

// greetedConn checks that the server speaks HTTP/2. Its first write, which is the client's preface, waits for the
// server's preface. A wrong protocol thus fails the dial with its cause, and no request has an unknown outcome.
type greetedConn struct {
	net.Conn
	wait      time.Duration
	speaksTLS func() bool

	greeting sync.Once
	head     []byte // read by greet, and not yet by the transport
}

// Write implements net.Conn. The transport starts to read only after its first write has returned.
func (c *greetedConn) Write(p []byte) (int, error) {
	n, err := c.Conn.Write(p)
	if err == nil {
		c.greeting.Do(func() { err = c.greet() })
	}
	return n, err
}

// Read implements net.Conn.
func (c *greetedConn) Read(p []byte) (int, error) {
	if len(c.head) == 0 {
		return c.Conn.Read(p)
	}
	n := copy(p, c.head)
	c.head = c.head[n:]
	return n, nil
}

// settingsKind is the fourth byte of a SETTINGS frame, with which every server of HTTP/2 begins.
const settingsKind = 4

func (c *greetedConn) greet() error {
	head := make([]byte, 4)
	_ = c.SetReadDeadline(time.Now().Add(c.wait)) // The read fails too.
	n, err := io.ReadFull(c.Conn, head)
	_ = c.SetReadDeadline(time.Time{})
	switch {
	case err == nil && head[0] == 0 && head[3] == settingsKind, errors.Is(err, os.ErrDeadlineExceeded):
		c.head = head[:n]
		return nil
	case c.speaksTLS():
		return errWantsTLS
	case n > 0:
		return errNoHTTP2
	}
	return err
}

// speaksTLS reports whether addr answers the start of a TLS handshake. It trusts no certificate, and sends no data.
func speaksTLS(ctx context.Context, d *net.Dialer, addr string) bool {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	conn, err := network.DialWith(ctx, d, addr)
	if err != nil {
		return false
	}
	defer conn.Close()
	host, _, _ := net.SplitHostPort(addr)
	err = tls.Client(conn, &tls.Config{ServerName: host, RootCAs: x509.NewCertPool()}).HandshakeContext(ctx)
	return wraps[*tls.CertificateVerificationError](err) || alertOf(err) != ""
}

// connectionFault says why an address that answers gives no usable connection, and what to do. It is empty for any
// other error.
func connectionFault(addr string, err error) string {
	for _, fault := range []error{errWantsTLS, errNoHTTP2} {
		if errors.Is(err, fault) {
			return "no connection to " + addr + ": " + fault.Error()
		}
	}
	if why := tlsFault(err); why != "" {
		return "no TLS connection to " + addr + ": " + why
	}
	return ""
}

func tlsFault(err error) string {
	if name, ok := errors.AsType[x509.HostnameError](err); ok {
		return "its certificate is for another name (" + name.Error() + "): use that name, or " + connection.NameServer
	}
	switch alert := alertOf(err); {
	case wraps[x509.UnknownAuthorityError](err):
		return "its certificate is not of a CA that is trusted here: " + connection.NameCA
	case wraps[tls.RecordHeaderError](err):
		return "it does not speak TLS: " + connection.TurnTLSOff
	case alert == alertNoProtocol.Error():
		return errNoHTTP2.Error()
	case alert == alertVersion.Error():
		return "it does not offer TLS 1.3: turn that version on in the proxy"
	case alert != "":
		return "it refused the TLS handshake (" + alert + "): if it requires a client certificate, " +
			connection.NameClientCert
	case inDial(err) && (errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF)):
		return "it closed the connection during the handshake: if that port has no TLS, " + connection.TurnTLSOff
	}
	return certs.Explain(err)
}

// The alerts of RFC 8446 that are not about certificates.
const (
	alertVersion    tls.AlertError = 70
	alertNoProtocol tls.AlertError = 120
)

// alertOf returns the text of the TLS alert that the server has sent, or "". The alert's own type is not exported.
func alertOf(err error) string {
	for op, ok := errors.AsType[*net.OpError](err); ok; op, ok = errors.AsType[*net.OpError](op.Err) {
		if op.Op == "remote error" {
			return op.Err.Error()
		}
	}
	return ""
}

func inDial(err error) bool {
	op, ok := errors.AsType[*net.OpError](err)
	return ok && op.Op == "dial"
}

func wraps[E error](err error) bool {
	_, ok := errors.AsType[E](err)
	return ok
}
