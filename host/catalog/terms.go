package catalog

import "github.com/tierq/tierq/queue/code"

// LevelGrants is the level from which a token may have terms: grants, and an expiry. A host that would ignore the terms
// cannot read a catalog of this level.
const LevelGrants = LevelForget

// MaxGrantsBytes bounds AccessToken.Grants. Part of the catalog's behaviour at LevelGrants.
const MaxGrantsBytes = 8 << 10

// HasTerms says whether the token has grants or an expiry.
func (t AccessToken) HasTerms() bool { return t.Grants != "" || t.ExpiresMs != 0 }

func (c *CreateAccessToken) encode(e *encoder) {
	e.accessToken(c.Token)
	if c.Token.HasTerms() {
		e.terms(c.Token)
	}
}

func (d *decoder) createAccessToken() *CreateAccessToken {
	c := &CreateAccessToken{Token: d.accessToken()}
	if d.err == nil && len(d.b) > 0 {
		if d.terms(&c.Token); !c.Token.HasTerms() {
			d.err = errMalformed
		}
	}
	return c
}

func (e *encoder) terms(t AccessToken) {
	e.str(t.Grants)
	e.u64(t.ExpiresMs)
}

func (d *decoder) terms(t *AccessToken) { t.Grants, t.ExpiresMs = d.str(), d.u64() }

// encodedTerms is the section of the tokens' terms.
func (d *data) encodedTerms() []byte {
	withTerms := map[uint64]AccessToken{}
	for id, t := range d.accessTokens.Scan {
		if t.HasTerms() {
			withTerms[id] = t
		}
	}
	return list(withTerms, func(e *encoder, id uint64, t AccessToken) { e.u64(id); e.terms(t) })
}

func (d *decoder) tokenTerms(out *data) {
	unlistEach(d, 8+4+8, func() uint64 {
		t, known := out.accessTokens.Get(d.u64())
		if d.terms(&t); !known || !t.HasTerms() {
			d.err = errMalformed
			return 0
		}
		out.setToken(t)
		return t.ID
	})
}

func (d *data) checkTerms(t AccessToken) *refusal {
	switch {
	case t.HasTerms() && !d.reached(LevelGrants):
		return refuse(code.InvalidArgument, "grants and expiry need a catalog of level %d", LevelGrants)
	case len(t.Grants) > MaxGrantsBytes:
		return refuse(code.InvalidArgument, "grants: more than %d bytes", MaxGrantsBytes)
	case t.Grants != "" && t.Roles&RoleOperator != 0:
		return refuse(code.InvalidArgument, "grants: an operator's token has none")
	}
	return nil
}
