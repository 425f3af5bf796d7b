package api

import (
	"context"
	"net/http"

	"connectrpc.com/connect"

	"github.com/tierq/tierq/node/internal/plainhttp"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/api/tierq/v1/tierqv1connect"
)

// PlainHTTP returns the handler of the paths below /v1/. guard must be what stands in front of the mounted services.
func (s *Server) PlainHTTP(guard func(http.Handler) http.Handler) http.Handler {
	var jobs tierqv1connect.JobServiceHandler = tierqv1connect.UnimplementedJobServiceHandler{}
	if s.job != nil {
		jobs = jobService{s}
	}
	return plainhttp.New(plainhttp.Options{
		Jobs:   jobs,
		Queues: queueService{s}, Groups: groupService{s}, Guard: guard, Gate: s.gate, Tenant: TenantOf,
		Intercept: func(next connect.UnaryFunc) connect.UnaryFunc {
			return endWithCause{}.WrapUnary(s.intercept(next))
		},
		GiveBack: func(ctx context.Context, queueName, group string, unsent []*tierqv1.Message) {
			groupService{s}.giveBack(ctx, queueName, groupName(group), unsent)
		},
		OnRefusal: s.onRefusal,
	})
}
