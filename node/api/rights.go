package api

import (
	"context"
	"net/http"
	"time"
)

// Rights are what the door has granted a call. The zero value grants nothing.
type Rights struct {
	Roles Role
	// ByToken is false if the fleet wants no tokens.
	ByToken bool
	// NamesTenant is true if the call has said for which tenant it is.
	NamesTenant bool
	// Grants, Expires and Identity are those of the Bearer.
	Grants   Grants
	Expires  time.Time
	Identity Identity
	// Remote is the address that the call came from.
	Remote string

	procedure string // by which the door has chosen the role
}

// Has reports whether the caller has a role, or a role that includes it.
func (r Rights) Has(role Role) bool {
	return r.Roles&(role|RoleOperator) != 0 || r.Roles&RoleAdmin != 0 && role != RoleOperator && role != RoleBackup
}

type rightsKey struct{}

// WithRights gives the calls of ctx rights, as the door does.
func WithRights(ctx context.Context, r Rights) context.Context {
	return context.WithValue(ctx, rightsKey{}, r)
}

// RightsOf returns the rights of a call. A call that another host has forwarded has none.
func RightsOf(ctx context.Context) Rights {
	r, _ := ctx.Value(rightsKey{}).(Rights)
	return r
}

// asOperator grants every call the rights of an operator.
func asOperator(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		rights := Rights{Roles: RoleOperator, NamesTenant: namesTenant(r), Remote: r.RemoteAddr, procedure: r.URL.Path}
		next.ServeHTTP(w, r.WithContext(WithRights(r.Context(), rights)))
	})
}

func namesTenant(r *http.Request) bool { return r.Header.Get(tenantHeader) != "" }
