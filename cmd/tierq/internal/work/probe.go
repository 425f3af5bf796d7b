package work

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"time"
)

// hangUpWait is how long a probe's connection must stay open. A port forwarder such as Docker's accepts a connection
// while the application is down, and then closes it.
const hangUpWait = 50 * time.Millisecond

// probe sends no request to the jobs' URL, because an application may take any request there for a job.
func (e *Endpoint) probe(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()
	if err := e.probeConnection(ctx); err != nil || e.ready == nil {
		return err
	}
	req := e.request(ctx, http.MethodGet, e.ready, nil)
	res, err := e.transport.RoundTrip(req)
	if err != nil {
		return fmt.Errorf("--ready-url: %.200s", oneLine(redact(req, err.Error())))
	}
	defer res.Body.Close()
	if res.StatusCode/100 != 2 {
		return fmt.Errorf("--ready-url: status %d", res.StatusCode)
	}
	return nil
}

func (e *Endpoint) probeConnection(ctx context.Context) error {
	conn, err := dial(ctx, "tcp", net.JoinHostPort(e.url.Hostname(), portOf(e.url)))
	if err != nil {
		return err
	}
	defer conn.Close()
	if e.url.Scheme == "https" {
		return tls.Client(conn, &tls.Config{ServerName: e.url.Hostname()}).HandshakeContext(ctx)
	}
	_ = conn.SetReadDeadline(time.Now().Add(hangUpWait)) // If the connection is closed, the read fails too.
	if _, err := conn.Read(make([]byte, 1)); !errors.Is(err, os.ErrDeadlineExceeded) {
		return fmt.Errorf("%s accepts a connection, but does not wait for a request", e.url.Host)
	}
	return nil
}
