package fleet

import (
	"time"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/node/api"
)

// Signer finds the token behind an AWS signature in this host's copy of the catalog, without waiting. It returns false
// for a token that is revoked, or was not made for SQS.
func (a *Access) Signer(accessKeyID string) (secret string, caller api.Bearer, ok bool) {
	v := a.raft.Catalog()
	t, ok := v.Signer(accessKeyID)
	if !ok {
		return "", api.Bearer{}, false
	}
	return v.SecretAccessKey(t), callerOf(t), true
}

// Credentials returns the access key id and the secret of the token with a text; both are empty if it cannot sign.
func (a *Access) Credentials(token string) (accessKeyID, secret string) {
	v := a.raft.Catalog()
	hash, _ := catalog.HashAccessToken(token)
	if t, ok := v.TokenOf(hash); ok && t.Signs() {
		return t.AccessKeyID(), v.SecretAccessKey(t)
	}
	return "", ""
}

func callerOf(t catalog.AccessToken) api.Bearer {
	c := api.Bearer{
		Caller: api.Caller{Tenant: t.Tenant, Roles: api.Role(t.Roles.Rights())}, Grants: api.Grants(t.Grants),
		Identity: api.Identity{TokenID: t.ID, TokenName: t.Name},
	}
	if t.ExpiresMs != 0 {
		c.Expires = time.UnixMilli(int64(t.ExpiresMs))
	}
	return c
}
