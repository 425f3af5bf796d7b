package node

import (
	"net"
	"net/http"

	"github.com/tierq/tierq/internal/lean"
	"github.com/tierq/tierq/queue/api/tierq/v1/tierqv1connect"
)

// offerLean lets the streams of publishers and consumers keep their connection to s. The caller then limits the
// connections of s.
func offerLean(s *http.Server) *lean.Server {
	l := &lean.Server{
		Pings:   lean.Pings{After: pingAfter, Timeout: pingTimeout},
		Accepts: acceptsLean,
		Closed:  func(c net.Conn) { s.ConnState(c, http.StateClosed) },
	}
	s.Handler = l.Front(s.Handler)
	return l
}

// acceptsLean keeps three quarters of the clients' connections for HTTP/2, by which a client needs only one.
func acceptsLean(r *http.Request) bool {
	u := processFiles.Usage()
	return u.Clients <= u.MaxClients/4 && (r.URL.Path == tierqv1connect.StreamServicePublishStreamProcedure ||
		r.URL.Path == tierqv1connect.StreamServiceConsumeProcedure)
}
