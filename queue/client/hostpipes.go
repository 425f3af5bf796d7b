package client

import (
	"context"
	"net/http"
	"sync"

	"connectrpc.com/connect"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/api/tierq/v1/tierqv1connect"
)

// hostPipes holds a client's pipes to one address. All partitions share one pipe, unless the host answers in the order
// of the requests: a partition without a leader would then hold up the others. Safe for concurrent use.
type hostPipes struct {
	c    *Client
	addr string
	http *http.Client

	mu      sync.Mutex // above the pipes' locks
	open    map[streamKey]*pipe
	inOrder bool // the host has answered without numbers
}

func (h *hostPipes) keyLocked(of streamKey) streamKey {
	if h.inOrder {
		return of
	}
	return streamKey{}
}

// proven returns a partition's pipe if the host has answered on it, else nil.
func (h *hostPipes) proven(of streamKey) *pipe {
	h.mu.Lock()
	defer h.mu.Unlock()
	if p := h.open[h.keyLocked(of)]; p != nil {
		if usable, proven := p.state(); usable && proven {
			return p
		}
	}
	return nil
}

// pipeFor returns a partition's pipe, which may be new. The caller must be counted in Client.wg.
func (h *hostPipes) pipeFor(of streamKey) *pipe {
	h.mu.Lock()
	defer h.mu.Unlock()
	key := h.keyLocked(of)
	if p := h.open[key]; p != nil {
		if usable, _ := p.state(); usable {
			return p
		}
	}
	ctx, end := context.WithCancelCause(h.c.base)
	p := newPipe(h, key, end)
	if h.open == nil {
		h.open = map[streamKey]*pipe{}
	}
	h.open[key] = p
	h.start(ctx, p)
	return p
}

// start opens a pipe's stream. Connect reads the answers and explains the errors; the carrier sends the requests.
func (h *hostPipes) start(ctx context.Context, p *pipe) {
	bidi := connect.NewClient[tierqv1.PublishRequest, tierqv1.PublishStreamResponse](carrier{p},
		h.c.scheme+"://"+h.addr+tierqv1connect.StreamServicePublishStreamProcedure, stubOptions()...,
	).CallBidiStream(ctx)
	bidi.RequestHeader().Set(tierqv1.AnswersHeader, tierqv1.AnswersNumbered)
	_, p.token = h.c.tokens.current()
	h.c.wg.Go(func() {
		_ = bidi.Send(nil) // Receive repeats an error.
		// The transport does not look at the context while it waits for requests or for flow control.
		context.AfterFunc(ctx, func() { _ = bidi.CloseResponse() })
		p.finish(p.read(bidi))
		h.forget(p)
	})
}

// heard takes the first answer of a pipe, which tells the host's version.
func (h *hostPipes) heard(p *pipe, numbered bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.inOrder = !numbered
	if shared := p.key == (streamKey{}); shared != numbered {
		p.retire()
	}
}

func (h *hostPipes) forget(p *pipe) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.open[p.key] == p {
		delete(h.open, p.key)
	}
}
