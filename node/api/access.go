package api

import (
	"context"

	"connectrpc.com/connect"

	"github.com/tierq/tierq/node/internal/route"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/code"
)

// Access is the part of a Backend with which operators keep tenants and tokens. Its rules are the Backend's.
type Access interface {
	ListTenants(ctx context.Context) ([]TenantInfo, error)
	PutTenant(ctx context.Context, t TenantInfo) error
	DeleteTenant(ctx context.Context, name string) error
	ListTokens(ctx context.Context) ([]TokenInfo, error)
	// CreateToken returns the token's id and text, which is not kept.
	CreateToken(ctx context.Context, t TokenInfo) (id uint64, text string, err error)
	RevokeToken(ctx context.Context, id uint64) error
}

// TenantInfo is a tenant, its quotas (0: none), and how many queues it has.
type TenantInfo struct {
	Name        string
	MaxQueues   uint32
	PublishRate uint32
	Queues      uint32
	MaxBytes    uint64
	StoredBytes uint64
	// ChargedBytes counts against MaxBytes: StoredBytes and the overhead of messages, dedup ids and other records.
	ChargedBytes uint64

	Partitions, Groups, Leases, Streams Quota
}

// Quota is one of the quotas that have a default.
type Quota struct {
	// Max is what an operator has set, if HasMax; 0 is the default. PutTenant keeps a quota without HasMax.
	Max    uint32
	HasMax bool
	// ListTenants tells the use and the limit in force; a limit of 0 is no bound.
	Used, Limit uint32
}

// Or returns Max if HasMax, and otherwise the present setting.
func (q Quota) Or(present uint32) uint32 {
	if q.HasMax {
		return q.Max
	}
	return present
}

func quotaOf(field *uint32) Quota {
	if field == nil {
		return Quota{}
	}
	return Quota{Max: *field, HasMax: true}
}

func protoQuota(q Quota) (set *uint32, use *tierqv1.QuotaUse) {
	if q.HasMax {
		set = &q.Max
	}
	return set, &tierqv1.QuotaUse{Used: q.Used, Limit: q.Limit}
}

// TokenInfo is a token without its secret.
type TokenInfo struct {
	ID     uint64
	Tenant string
	Roles  []string
	Name   string
	// SQS says that the token also signs SQS requests, under AccessKeyID. CreateToken ignores AccessKeyID.
	SQS         bool
	AccessKeyID string
	// Grants stand in place of Roles.
	Grants Grants
	// ExpiresMs is a Unix time; 0: never.
	ExpiresMs uint64
}

// accessService implements tierq.v1.AccessService.
type accessService struct{ *Server }

func (s accessService) ListTenants(ctx context.Context, _ *connect.Request[tierqv1.ListTenantsRequest]) (*connect.Response[tierqv1.ListTenantsResponse], error) {
	ts, err := s.backend.ListTenants(ctx)
	if err != nil {
		return nil, err
	}
	out := &tierqv1.ListTenantsResponse{}
	for _, t := range ts {
		out.Tenants = append(out.Tenants, t.Proto())
	}
	return connect.NewResponse(out), nil
}

// Proto returns the tenant as ListTenants does.
func (t TenantInfo) Proto() *tierqv1.Tenant {
	one := &tierqv1.Tenant{
		Name: t.Name, MaxQueues: t.MaxQueues, PublishRate: t.PublishRate, Queues: t.Queues,
		MaxBytes: t.MaxBytes, StoredBytes: t.StoredBytes, ChargedBytes: t.ChargedBytes,
	}
	one.MaxPartitions, one.Partitions = protoQuota(t.Partitions)
	one.MaxGroups, one.Groups = protoQuota(t.Groups)
	one.MaxLeases, one.Leases = protoQuota(t.Leases)
	one.MaxStreams, one.Streams = protoQuota(t.Streams)
	return one
}

func (s accessService) PutTenant(ctx context.Context, req *connect.Request[tierqv1.PutTenantRequest]) (*connect.Response[tierqv1.PutTenantResponse], error) {
	t := req.Msg.GetTenant()
	if err := validName("tenant.name", t.GetName()); err != nil {
		return nil, err
	}
	err := s.backend.PutTenant(ctx, TenantInfo{
		Name: t.GetName(), MaxQueues: t.GetMaxQueues(), PublishRate: t.GetPublishRate(), MaxBytes: t.GetMaxBytes(),
		Partitions: quotaOf(t.MaxPartitions), Groups: quotaOf(t.MaxGroups),
		Leases: quotaOf(t.MaxLeases), Streams: quotaOf(t.MaxStreams),
	})
	return connect.NewResponse(&tierqv1.PutTenantResponse{}), err
}

func (s accessService) DeleteTenant(ctx context.Context, req *connect.Request[tierqv1.DeleteTenantRequest]) (*connect.Response[tierqv1.DeleteTenantResponse], error) {
	if err := validName("name", req.Msg.GetName()); err != nil {
		return nil, err
	}
	return connect.NewResponse(&tierqv1.DeleteTenantResponse{}), s.backend.DeleteTenant(ctx, req.Msg.GetName())
}

func (s accessService) ListTokens(ctx context.Context, _ *connect.Request[tierqv1.ListTokensRequest]) (*connect.Response[tierqv1.ListTokensResponse], error) {
	ts, err := s.backend.ListTokens(ctx)
	if err != nil {
		return nil, err
	}
	out := &tierqv1.ListTokensResponse{}
	for _, t := range ts {
		out.Tokens = append(out.Tokens, &tierqv1.Token{
			Id: t.ID, Tenant: t.Tenant, Roles: t.Roles, Name: t.Name, Sqs: t.SQS, AccessKeyId: t.AccessKeyID,
			Grants: t.Grants.List(), ExpiresUnixMs: t.ExpiresMs,
		})
	}
	return connect.NewResponse(out), nil
}

func (s accessService) CreateToken(ctx context.Context, req *connect.Request[tierqv1.CreateTokenRequest]) (*connect.Response[tierqv1.CreateTokenResponse], error) {
	t := req.Msg.GetToken()
	grants, err := ParseGrants(t.GetGrants())
	if err != nil {
		return nil, code.New(code.InvalidArgument, "grants: %v", err)
	}
	id, text, err := s.backend.CreateToken(ctx, TokenInfo{
		Tenant: t.GetTenant(), Roles: t.GetRoles(), Name: t.GetName(), SQS: t.GetSqs(),
		Grants: grants, ExpiresMs: t.GetExpiresUnixMs(),
	})
	out := &tierqv1.CreateTokenResponse{Id: id, Token: text, Grants: t.GetGrants(), ExpiresUnixMs: t.GetExpiresUnixMs()}
	if err == nil && s.credentials != nil {
		out.AccessKeyId, out.SecretAccessKey = s.credentials(text)
	}
	return route.Answer(out, err)
}

func (s accessService) RevokeToken(ctx context.Context, req *connect.Request[tierqv1.RevokeTokenRequest]) (*connect.Response[tierqv1.RevokeTokenResponse], error) {
	if req.Msg.GetId() == 0 {
		return nil, code.New(code.InvalidArgument, "id: name the token, as `tierq token list` shows it")
	}
	return connect.NewResponse(&tierqv1.RevokeTokenResponse{}), s.backend.RevokeToken(ctx, req.Msg.GetId())
}
