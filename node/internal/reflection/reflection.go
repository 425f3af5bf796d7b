// Package reflection serves gRPC's reflection, v1 and v1alpha, by which tools such as grpcurl learn the API.
package reflection

import (
	"errors"
	"net/http"
	"slices"
	"time"

	"connectrpc.com/connect"
	"connectrpc.com/grpchealth"
	"connectrpc.com/grpcreflect"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

// The paths of the two calls.
const (
	V1      = "/" + grpcreflect.ReflectV1ServiceName + "/ServerReflectionInfo"
	V1Alpha = "/" + grpcreflect.ReflectV1AlphaServiceName + "/ServerReflectionInfo"
)

// These streams are outside the request budget and the quotas, so they have small bounds of their own. A tool opens a
// new stream if it needs one.
const (
	maxStreams      = 256
	maxRequestBytes = 4 << 10
	maxStreamBytes  = 256 << 10
	streamLife      = 30 * time.Second
)

// Mount registers both versions on mux.
func Mount(mux *http.ServeMux) {
	reflector := grpcreflect.NewStaticReflector(services()...)
	limit, open := connect.WithReadMaxBytes(maxRequestBytes), make(chan struct{}, maxStreams)
	_, v1 := grpcreflect.NewHandlerV1(reflector, limit)
	_, v1alpha := grpcreflect.NewHandlerV1Alpha(reflector, limit)
	mux.Handle(V1, bounded(v1, open))
	mux.Handle(V1Alpha, bounded(v1alpha, open))
}

// services returns the names of the API port's services.
func services() []string {
	names := []string{
		grpchealth.HealthV1ServiceName, grpcreflect.ReflectV1ServiceName, grpcreflect.ReflectV1AlphaServiceName,
	}
	api := new(tierqv1.PublishRequest).ProtoReflect().Descriptor().ParentFile().Package()
	protoregistry.GlobalFiles.RangeFilesByPackage(api, func(file protoreflect.FileDescriptor) bool {
		for i := range file.Services().Len() {
			names = append(names, string(file.Services().Get(i).FullName()))
		}
		return true
	})
	slices.Sort(names)
	return names
}

// bounded limits a handler's streams. open has an element for each stream.
func bounded(next http.Handler, open chan struct{}) http.Handler {
	next = http.MaxBytesHandler(next, maxStreamBytes)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		select {
		case open <- struct{}{}:
			defer func() { <-open }()
		default:
			busy := errors.New("this host has too many streams of reflection: repeat after a pause")
			_ = connect.NewErrorWriter().Write(w, r, connect.NewError(connect.CodeResourceExhausted, busy))
			return
		}
		// A deadline can only fail to be set if the connection is gone.
		conn, end := http.NewResponseController(w), time.Now().Add(streamLife)
		_, _ = conn.SetReadDeadline(end), conn.SetWriteDeadline(end.Add(time.Second))
		next.ServeHTTP(w, r)
	})
}
