package fleet

import (
	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/node/api"
)

// Signer finds the token behind an AWS signature in this host's copy of the catalog, without waiting. It returns false
// for a token that is revoked, or was not made for SQS.
func (a *Access) Signer(accessKeyID string) (secret string, caller api.Caller, ok bool) {
	v := a.raft.Catalog()
	t, ok := v.Signer(accessKeyID)
	if !ok {
		return "", api.Caller{}, false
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

func callerOf(t catalog.AccessToken) api.Caller {
	return api.Caller{Tenant: t.Tenant, Roles: api.Role(t.Roles.Rights())}
}
