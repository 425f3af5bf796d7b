// Package health tells balancers whether to send calls to a host, as GET /health and as gRPC's health service.
//
// Anybody may ask, so the answer is one bit, and a request costs little memory and time.
package health

import (
	"context"
	"errors"
	"net/http"
	"strings"
	"sync/atomic"
	"time"

	"connectrpc.com/connect"
	"connectrpc.com/grpchealth"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
)

const (
	// maxRequestBytes and requestTimeout bound a gRPC check.
	maxRequestBytes = 1 << 10
	requestTimeout  = 10 * time.Second
)

// State remembers that a host has begun to stop. The zero value is a host that has not. Safe for concurrent use.
type State struct{ stopping atomic.Bool }

// Stop makes every later check fail.
func (s *State) Stop() { s.stopping.Store(true) }

// Stopping reports whether Stop was called.
func (s *State) Stopping() bool { return s.stopping.Load() }

// Front answers checks, and passes all other requests to next. serving must not block.
func (s *State) Front(serving func() bool, next http.Handler) http.Handler {
	c := checker(func() bool { return !s.stopping.Load() && serving() })
	prefix, grpc := grpchealth.NewHandler(c, connect.WithReadMaxBytes(maxRequestBytes))
	grpc = http.MaxBytesHandler(grpc, maxRequestBytes)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.URL.Path == "/health":
			c.ServeHTTP(w, r)
		case strings.HasPrefix(r.URL.Path, prefix):
			// A deadline can only fail to be set if the connection is gone.
			_ = http.NewResponseController(w).SetReadDeadline(time.Now().Add(requestTimeout))
			grpc.ServeHTTP(w, r)
		default:
			next.ServeHTTP(w, r)
		}
	})
}

// checker reports whether the host serves.
type checker func() bool

// ServeHTTP answers any method, because balancers differ: HAProxy's default is OPTIONS.
func (c checker) ServeHTTP(w http.ResponseWriter, _ *http.Request) {
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	w.Header().Set("Cache-Control", "no-store")
	text := "ok\n"
	if !c() {
		w.WriteHeader(http.StatusServiceUnavailable)
		text = "not serving\n"
	}
	_, _ = w.Write([]byte(text)) // A client that is gone needs no answer.
}

// Check implements grpchealth.Checker. All services of tierq.v1 have the health of the host.
func (c checker) Check(_ context.Context, r *grpchealth.CheckRequest) (*grpchealth.CheckResponse, error) {
	switch {
	case r.Service != "" && !isService(r.Service):
		return nil, connect.NewError(connect.CodeNotFound,
			errors.New("service: name none, or one such as tierq.v1.QueueService"))
	case c():
		return &grpchealth.CheckResponse{Status: grpchealth.StatusServing}, nil
	}
	return &grpchealth.CheckResponse{Status: grpchealth.StatusNotServing}, nil
}

func isService(name string) bool {
	found, _ := protoregistry.GlobalFiles.FindDescriptorByName(protoreflect.FullName(name))
	service, ok := found.(protoreflect.ServiceDescriptor)
	return ok && service.ParentFile().Package() == "tierq.v1"
}
