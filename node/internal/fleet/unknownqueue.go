package fleet

import (
	"cmp"
	"context"
	"fmt"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/internal/advice"
	"github.com/tierq/tierq/node/api"
	"github.com/tierq/tierq/queue/code"
)

// UnknownQueue is the refusal for a name that no queue of the caller's tenant has in v. An operator who has named no
// tenant hears of another tenant's queue of that name. Nobody else learns anything of other tenants.
func UnknownQueue(ctx context.Context, v *catalog.View, name string) error {
	switch {
	case name == "":
		return code.New(code.UnknownQueue, "queue: say which")
	case !catalog.ValidName(name):
		return code.New(code.UnknownQueue, "queue: no queue can have this name: %s", code.InvalidName.Info().Text)
	}
	tenant := cmp.Or(api.TenantOf(ctx), catalog.DefaultTenant)
	var owners []string
	if rights := api.RightsOf(ctx); rights.Has(api.RoleOperator) && !rights.NamesTenant {
		owners = otherOwners(v, tenant, name)
	}
	if len(owners) == 0 {
		return code.New(code.UnknownQueue, "%s", advice.NoQueue(tenant, name))
	}
	more := ""
	if len(owners) > 1 {
		more = fmt.Sprintf(" (and in %d more)", len(owners)-1)
	}
	return code.New(code.UnknownQueue, "queue %q is not in tenant %s, but in tenant %s%s: name the tenant, as in %s",
		name, tenant, owners[0], more, advice.Command("tierq queue describe %s", owners[0]+"/"+name))
}

// otherOwners returns the tenants besides own that have a queue of a name.
func otherOwners(v *catalog.View, own, name string) (owners []string) {
	for _, t := range allTenants(v) {
		if _, has := v.Queue(t.Name, name); has && t.Name != own && t.Name != catalog.StagingTenant {
			owners = append(owners, t.Name)
		}
	}
	return owners
}
