package api

import (
	"cmp"
	"context"
	"io"
	"net/http"
	"strings"
	"time"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	"github.com/tierq/tierq/node/internal/plainhttp"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

const (
	// The door reads at most maxRefusedBytes of a known caller's refused request, for at most refusedReadTimeout.
	maxRefusedBytes    = 64 << 10
	refusedReadTimeout = time.Second
	// grpcPrefixBytes stand before a message of gRPC. The first is 0 unless the message is compressed.
	grpcPrefixBytes = 5
	defaultTenant   = "default"
)

// Owners finds what the ids in a request belong to. An unknown id gives "".
type Owners interface {
	TenantOfToken(ctx context.Context, id uint64) string
	QueueOfShard(ctx context.Context, shard uint64) (tenant, queue string)
}

// Subject tells a Trail how to file a call.
type Subject struct {
	// Tenant is "" if the call is about the whole fleet, or the tenant is unknown.
	Tenant string
	// Act is true for a call that needs an admin or an operator, and may change something.
	Act bool
}

type subjectKey struct{}

// WithSubject returns the context for a call of a Trail.
func WithSubject(ctx context.Context, s Subject) context.Context {
	return context.WithValue(WithTenant(ctx, s.Tenant), subjectKey{}, s)
}

// SubjectOf returns what WithSubject has set, and otherwise a call in the tenant of ctx that is no act.
func SubjectOf(ctx context.Context) Subject {
	if s, ok := ctx.Value(subjectKey{}).(Subject); ok {
		return s
	}
	return Subject{Tenant: TenantOf(ctx)}
}

// subjectOf returns the tenant and the queue that a request is about. tenant is the call's own. owners may be nil.
func subjectOf(ctx context.Context, owners Owners, tenant string, m proto.Message) (_, queue string) {
	switch m := m.(type) {
	case *tierqv1.PutTenantRequest:
		return m.GetTenant().GetName(), ""
	case *tierqv1.DeleteTenantRequest:
		return m.GetName(), ""
	case *tierqv1.CreateTokenRequest:
		return cmp.Or(m.GetToken().GetTenant(), defaultTenant), ""
	case *tierqv1.RevokeTokenRequest:
		if owners != nil {
			return owners.TenantOfToken(ctx, m.GetId()), ""
		}
	case interface{ GetShard() uint64 }:
		if owners != nil {
			return owners.QueueOfShard(ctx, m.GetShard())
		}
	case *tierqv1.SnapshotQueueRequest:
		return tenant, m.GetName()
	}
	queue, field := queueOf(m)
	if procedure := RightsOf(ctx).procedure; field == "" && m != nil && isAct(procedure) {
		return "", "" // Every other act without a queue is about hosts, or about all queues.
	}
	return tenant, queue
}

// methodOf returns nil for a path that is no call.
func methodOf(procedure string) protoreflect.MethodDescriptor {
	name := protoreflect.FullName(strings.ReplaceAll(strings.TrimPrefix(procedure, "/"), "/", "."))
	found, _ := protoregistry.GlobalFiles.FindDescriptorByName(name)
	method, _ := found.(protoreflect.MethodDescriptor)
	return method
}

// refusedSubject returns what a refused request was about. It reads nothing of a caller without a valid token.
func (d Door) refusedSubject(ctx context.Context, w http.ResponseWriter, r *http.Request) (tenant, queue string) {
	if RightsOf(ctx).Identity == (Identity{}) {
		return TenantOf(ctx), ""
	}
	tenant = cmp.Or(r.Header.Get(tenantHeader), TenantOf(ctx))
	if plainhttp.Owns(r) {
		return tenant, plainhttp.QueueOf(r)
	}
	return subjectOf(ctx, d.Owners, tenant, readRefused(w, r))
}

// readRefused returns the request of a unary call, or nil if that is large, slow, compressed or malformed.
func readRefused(w http.ResponseWriter, r *http.Request) proto.Message {
	method := methodOf(r.URL.Path)
	if method == nil || method.IsStreamingClient() || r.ContentLength > maxRefusedBytes {
		return nil
	}
	input, err := protoregistry.GlobalTypes.FindMessageByName(method.Input().FullName())
	if err != nil || http.NewResponseController(w).SetReadDeadline(time.Now().Add(refusedReadTimeout)) != nil {
		return nil
	}
	body, err := io.ReadAll(io.LimitReader(r.Body, maxRefusedBytes+1))
	m := input.New().Interface()
	if err != nil || len(body) > maxRefusedBytes || !decodeRefused(r.Header.Get("Content-Type"), body, m) {
		return nil
	}
	return m
}

func decodeRefused(contentType string, body []byte, m proto.Message) bool {
	if strings.HasPrefix(contentType, "application/grpc") || strings.HasPrefix(contentType, "application/connect+") {
		if len(body) < grpcPrefixBytes || body[0] != 0 {
			return false
		}
		body = body[grpcPrefixBytes:]
	}
	if strings.Contains(contentType, "json") {
		return protojson.UnmarshalOptions{DiscardUnknown: true}.Unmarshal(body, m) == nil
	}
	return proto.Unmarshal(body, m) == nil
}
