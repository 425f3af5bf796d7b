package peer

import (
	"bufio"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strconv"
	"sync"
	"time"

	"github.com/tierq/tierq/internal/network"
)

// A tunnel is a connection to one host's peer port through another host's peer port. It begins as an HTTP/1.1 Upgrade,
// and then carries bytes, so the handshake and TLS are between its two ends.
const (
	tunnelPath     = "/tierq.peer.v1/tunnel"
	tunnelProtocol = "tierq-tunnel/1"
	// tunnelHeader names the host at the far end. Only a host's known peer address is ever dialled.
	tunnelHeader = "Tierq-Tunnel-To"
	// tunnelTimeout bounds the making of a tunnel.
	tunnelTimeout = 3 * time.Second
	// maxTunnels bounds the tunnels that a host carries. A pair of hosts needs a few.
	maxTunnels = 256
)

// dialTunnel connects to a host through another one. Its errors are those of a dial, because no call was sent.
func (p *Peers) dialTunnel(ctx context.Context, via, to uint64) (_ net.Conn, err error) {
	defer func() {
		if err != nil {
			err = &net.OpError{Op: "dial", Net: "tcp", Err: fmt.Errorf("through host %d: %w", via, err)}
		}
	}()
	ctx, cancel := context.WithTimeout(ctx, tunnelTimeout)
	defer cancel()
	conn, err := p.dialPlain(ctx, via)
	if err != nil {
		return nil, err
	}
	raw := conn
	keep := context.AfterFunc(ctx, func() { _ = raw.Close() })
	if p.cfg.TLS != nil {
		conn, err = p.secure(ctx, raw, via)
	}
	if err == nil {
		err = p.askForTunnel(conn, via, to)
	}
	if !keep() || err != nil {
		_ = raw.Close()
		return nil, errors.Join(err, ctx.Err())
	}
	return conn, nil
}

// dialPlain connects to a host's peer port.
func (p *Peers) dialPlain(ctx context.Context, hostID uint64) (net.Conn, error) {
	address, ok := p.cfg.Address(hostID)
	if !ok {
		return nil, fmt.Errorf("the address of host %d is not known", hostID)
	}
	return network.Dial(ctx, address)
}

func (p *Peers) secure(ctx context.Context, raw net.Conn, hostID uint64) (*tls.Conn, error) {
	address, _ := p.cfg.Address(hostID)
	conn, err := p.cfg.TLS.Handshake(ctx, raw, address, "http/1.1")
	if err != nil {
		return nil, err
	}
	return conn, p.checkCert(new(conn.ConnectionState()), hostID)
}

func (p *Peers) askForTunnel(conn net.Conn, via, to uint64) error {
	r, err := http.NewRequest(http.MethodGet, "http://host-"+strconv.FormatUint(via, 10)+tunnelPath, nil)
	if err != nil {
		return err
	}
	p.sign(r.Header)
	r.Header.Set(calleeHeader, strconv.FormatUint(via, 10))
	r.Header.Set(tunnelHeader, strconv.FormatUint(to, 10))
	r.Header.Set("Connection", "Upgrade")
	r.Header.Set("Upgrade", tunnelProtocol)
	if err := r.Write(conn); err != nil {
		return err
	}
	// The far end sends nothing before it is called, so the reader takes no byte of the tunnel.
	resp, err := http.ReadResponse(bufio.NewReader(io.LimitReader(conn, http.DefaultMaxHeaderBytes)), r)
	if err != nil {
		return err
	}
	if resp.StatusCode != http.StatusSwitchingProtocols {
		return fmt.Errorf("no tunnel to host %d: status %d", to, resp.StatusCode)
	}
	return nil
}

// serveTunnel carries a tunnel until one of its ends or this host closes. The handshake has admitted the caller.
func (p *Peers) serveTunnel(w http.ResponseWriter, r *http.Request) {
	to, err := strconv.ParseUint(r.Header.Get(tunnelHeader), 10, 64)
	if err != nil || to == p.cfg.HostID || r.Header.Get("Upgrade") != tunnelProtocol {
		http.Error(w, "name another host in "+tunnelHeader+", and upgrade to "+tunnelProtocol, http.StatusBadRequest)
		return
	}
	defer p.tunnels.Add(-1)
	if p.tunnels.Add(1) > maxTunnels {
		http.Error(w, "too many tunnels", http.StatusServiceUnavailable)
		return
	}
	ctx, cancel := context.WithTimeout(r.Context(), tunnelTimeout)
	far, err := p.dialPlain(ctx, to)
	if cancel(); err != nil {
		http.Error(w, err.Error(), http.StatusBadGateway)
		return
	}
	defer far.Close()
	near, buffered, err := http.NewResponseController(w).Hijack()
	if err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	end := func() { _, _ = near.Close(), far.Close() }
	defer end()
	defer context.AfterFunc(p.ctx, end)()
	const accepted = "HTTP/1.1 101 Switching Protocols\r\n" +
		"Connection: Upgrade\r\nUpgrade: " + tunnelProtocol + "\r\n\r\n"
	if _, err := io.WriteString(near, accepted); err != nil {
		return
	}
	var copies sync.WaitGroup // Each end learns of a failure by the close.
	copies.Go(func() { _, _ = io.Copy(far, buffered.Reader); end() })
	copies.Go(func() { _, _ = io.Copy(near, far); end() })
	copies.Wait()
}
