// Package login finds who bears a JWT of a configured issuer. go-oidc checks the token. The keys are kept here, because
// go-oidc's own key set fetches for every bad signature, and trusts a withdrawn key until then.
package login

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/coreos/go-oidc/v3/oidc"
	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"
	"go.uber.org/zap"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/node/api"
	"github.com/tierq/tierq/queue/code"
)

const (
	maxTokenBytes   = 16 << 10
	maxSubjectBytes = 512
	maxCached       = 10_000
)

// Issuer is a checked entry of auth.issuers.
type Issuer struct {
	Source
	Audience string
	// AudienceClaim stands in for aud in a token that has no aud; "" is none.
	AudienceClaim string
	// ChooseTenant lets a call name any tenant of the token's matching rules.
	ChooseTenant bool
	Rules        []Rule
}

type issuer struct {
	Issuer
	ring *keyRing
}

// Verifier checks the JWTs of some issuers. It is a prometheus.Collector, and safe for concurrent use.
type Verifier struct {
	issuers []issuer
	log     *zap.Logger

	mu    sync.RWMutex
	cache map[[sha256.Size]byte]verified
}

// verified holds for as long as its ring has the same keys.
type verified struct {
	bearer api.Bearer
	ring   *keyRing
	keys   *keySet
}

// New returns a Verifier that has no keys before Run.
func New(issuers []Issuer, log *zap.Logger) *Verifier {
	v := &Verifier{log: log, cache: map[[sha256.Size]byte]verified{}}
	for _, i := range issuers {
		ring := newKeyRing(i.read, i.refreshEvery(), log.With(zap.String("issuer", i.Name)))
		v.issuers = append(v.issuers, issuer{i, ring})
	}
	return v
}

// Run keeps the keys fresh, and a copy of the fetched ones in file, until ctx ends.
func (v *Verifier) Run(ctx context.Context, file File) {
	var sources []string
	for _, i := range v.issuers {
		sources = append(sources, i.fingerprint())
	}
	store := openKeyStore(file, sources, v.log)
	var rings sync.WaitGroup
	for _, i := range v.issuers {
		if i.JWKSFile == "" {
			i.ring.store, i.ring.storedAs = store, i.fingerprint()
		}
		rings.Go(func() { i.ring.follow(ctx) })
	}
	rings.Wait()
}

// Login implements api.Login. The cache is by token and named tenant, since the tenant may choose the rules.
func (v *Verifier) Login(ctx context.Context, text string) (api.Bearer, *code.Error) {
	if len(text) > maxTokenBytes {
		return api.Bearer{}, refuse("has more than %d bytes: let the issuer leave claims out", maxTokenBytes)
	}
	hash := sha256.Sum256([]byte(text + "\n" + api.TenantOf(ctx))) // No header has a line break.
	v.mu.RLock()
	known, ok := v.cache[hash]
	v.mu.RUnlock()
	if ok && known.ring.current() == known.keys {
		return known.bearer, known.bearer.Expired(time.Now())
	}
	known, refused := v.verify(ctx, text)
	if refused == nil {
		v.remember(hash, known)
	}
	return known.bearer, refused
}

// remember drops any one token from a full cache.
func (v *Verifier) remember(hash [sha256.Size]byte, known verified) {
	v.mu.Lock()
	defer v.mu.Unlock()
	for other := range v.cache {
		if len(v.cache) < maxCached {
			break
		}
		delete(v.cache, other)
	}
	v.cache[hash] = known
}

func refuse(format string, args ...any) *code.Error {
	return code.New(code.AuthFailed, "the JWT "+format, args...)
}

// unproven is what a JWT says of itself. It only chooses the keys, and the words of a refusal.
type unproven struct {
	jwt.Claims
	// ID hides jwt.Claims.ID, which is not used and refuses a number.
	ID     any `json:"jti"`
	header jose.Header
	claims claimSet
}

func parse(text string) (u unproven, _ *code.Error) {
	token, err := jwt.ParseSigned(text, asymmetric)
	if _, other := errors.AsType[*jose.ErrUnexpectedSignatureAlgorithm](err); other {
		return u, refuse("has an alg that is not accepted: let the issuer sign with one of %v", asymmetric)
	}
	if err != nil || token.UnsafeClaimsWithoutVerification(&u, &u.claims) != nil {
		return u, refuse("cannot be read: send the token as the issuer gave it")
	}
	u.header = token.Headers[0]
	switch {
	case u.Expiry == nil || *u.Expiry <= 0:
		return u, refuse("has no exp: use a token that expires")
	case len(u.Subject) > maxSubjectBytes:
		return u, refuse("has a sub of more than %d bytes: let the issuer shorten it", maxSubjectBytes)
	}
	return u, nil
}

// googleIssuer also writes its iss without the scheme. go-oidc makes the same exception.
const googleIssuer = "https://accounts.google.com"

func (v *Verifier) issuerOf(u unproven) (issuer, *code.Error) {
	names := []string{u.Issuer}
	if "https://"+u.Issuer == googleIssuer {
		names = append(names, googleIssuer)
	}
	refused := refuse("has the iss %.200q, which is not in this host's auth.issuers", u.Issuer)
	for _, name := range names {
		for _, i := range v.issuers {
			switch {
			case i.Name != name:
			case i.isAudienceOf(u):
				return i, nil
			case len(u.Audience) == 0 && i.AudienceClaim == "":
				refused = refuse("has no aud: ask the issuer for a token with the audience %q, or let an operator "+
					"set audience_claim in auth.issuers, such as client_id", i.Audience)
			case len(u.Audience) == 0:
				refused = refuse("has no aud, and its %s is not the audience %q", i.AudienceClaim, i.Audience)
			default:
				refused = refuse("has another aud: ask the issuer for a token with the audience %q", i.Audience)
			}
		}
	}
	return issuer{}, refused
}

func (i Issuer) isAudienceOf(u unproven) bool {
	if len(u.Audience) == 0 && i.AudienceClaim != "" {
		return slices.Contains(u.claims.values(i.AudienceClaim), i.Audience)
	}
	return u.Audience.Contains(i.Audience)
}

func (v *Verifier) verify(ctx context.Context, text string) (verified, *code.Error) {
	u, refused := parse(text)
	if refused != nil {
		return verified{}, refused
	}
	i, refused := v.issuerOf(u)
	if refused != nil {
		return verified{}, refused
	}
	keys := i.ring.current()
	if !keys.knowsSigner(text, u.header) {
		if expired := (api.Bearer{Expires: u.Expiry.Time()}).Expired(time.Now()); expired != nil {
			return verified{}, expired
		}
		read := i.ring.refresh(ctx)
		if keys = i.ring.current(); !keys.knowsSigner(text, u.header) {
			return verified{}, unknownSigner(u, keys, read)
		}
	}
	bearer, refused := i.check(ctx, text, u, keys.candidates(u.header))
	return verified{bearer, i.ring, keys}, refused
}

// issuerSkew is how far an issuer's clock may be behind before a token of a new key passes for an old token.
const issuerSkew = 5 * time.Second

// unknownSigner is final only if the key was withdrawn or skipped, or the keys were read after the token was issued.
func unknownSigner(u unproven, keys *keySet, keysRead time.Time) *code.Error {
	if reason := keys.whySkipped(u.header); reason != "" {
		return refuse("is signed by a key that this host cannot use, because %s: let the issuer sign with another key",
			reason)
	}
	if keys.had(u.header) || !keysRead.IsZero() && keysRead.After(u.IssuedAt.Time().Add(issuerSkew)) {
		return refuse("is signed by a key that the issuer does not list: get a new token")
	}
	e := code.New(code.Unavailable, "this host has not got the JWT's key from %.200q: repeat after a pause, "+
		"and see the host's log if this lasts", u.Issuer)
	e.RetryAfterMs = 500
	return e
}

// check returns the bearer of a token whose audience issuerOf has checked.
func (i issuer) check(ctx context.Context, text string, u unproven, keys publicKeys) (api.Bearer, *code.Error) {
	config := &oidc.Config{SkipClientIDCheck: true, SupportedSigningAlgs: []string{u.header.Algorithm}}
	token, err := oidc.NewVerifier(i.Name, keys, config).Verify(ctx, text)
	who := api.Identity{Issuer: i.Name}
	if who.SubjectClaim, who.Subject = u.claims.caller(); who.SubjectClaim == "sub" {
		who.SubjectClaim = ""
	}
	if _, expired := errors.AsType[*oidc.TokenExpiredError](err); expired { // go-oidc checks the signature first.
		b := api.Bearer{Identity: who, Expires: u.Expiry.Time()}
		if refused := b.Expired(time.Now()); refused != nil {
			return b, refused
		}
	}
	switch {
	case err != nil:
		return api.Bearer{}, refuse("is not valid (%.200s): get a new token", strings.TrimPrefix(err.Error(), "oidc: "))
	case who.Subject == "":
		return api.Bearer{Identity: who}, refuse("names no caller for the audit log: let the issuer add one of the "+
			"claims %s", strings.Join(callerClaims, ", "))
	}
	b := bearerBy(i.Rules, u.claims, "")
	if named := api.TenantOf(ctx); i.ChooseTenant && named != "" && b.Roles&api.RoleOperator == 0 {
		if there := bearerBy(i.Rules, u.claims, named); there.Roles != 0 {
			b = there
		}
	}
	if b.Identity, b.Expires = who, token.Expiry; b.Roles == 0 {
		return b, i.noRule(u.claims, who)
	}
	if len(b.Grants) > catalog.MaxGrantsBytes {
		return api.Bearer{Identity: who}, code.New(code.NotPermitted, "the rules for %.200q add up to more than %d "+
			"bytes of grants: an operator covers several queues with a final *", who.Subject, catalog.MaxGrantsBytes)
	}
	return b, nil
}

// noRule is the refusal of a token that no rule matches.
func (i Issuer) noRule(claims claimSet, who api.Identity) *code.Error {
	fix := "an operator adds a rule to auth.issuers"
	for _, r := range i.Rules {
		if claims.leavesOut(r.Claim) {
			fix = fmt.Sprintf("the issuer has left the claim %s out, because it is too long: let the issuer send "+
				"only the groups that are assigned to the application, or use application roles", r.Claim)
		} else if r.Claim == "email" && slices.ContainsFunc(claims.values(r.Claim), r.accepts) {
			fix = "the issuer says that its email is not verified: verify the address there"
		}
	}
	return code.New(code.NotPermitted, "no rule matches the JWT of %.200q: %s", who.Subject, fix)
}
