package login

import (
	"context"
	"crypto/rand"
	"crypto/rsa"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/stretchr/testify/require"
	"go.uber.org/zap"

	"github.com/tierq/tierq/internal/faketime"
	"github.com/tierq/tierq/internal/issuertest"
	"github.com/tierq/tierq/node/api"
	"github.com/tierq/tierq/queue/code"
)

type claims = issuertest.Claims

func verifierOf(s Source) *Verifier {
	rules := []Rule{{Claim: "sub", Value: "worker", Tenant: "acme", Grants: "consume:mail-*"}}
	return New([]Issuer{{Source: s, Audience: issuertest.Audience, Rules: rules}}, zap.NewNop())
}

func run(t testing.TB, v *Verifier) *Verifier {
	var running sync.WaitGroup
	running.Go(func() { v.Run(t.Context(), &memoryFile{}) })
	t.Cleanup(running.Wait)
	return v
}

func withKeys(t testing.TB, s Source) *Verifier {
	v := verifierOf(s)
	fetched := v.issuers[0].ring.pending
	run(t, v)
	<-fetched
	require.NotNil(t, v.issuers[0].ring.keys.Load())
	return v
}

// inBubble reads an issuer's keys without a network, for a fake clock.
func inBubble(t *testing.T, i *issuertest.Issuer) *Verifier {
	return run(t, offline(verifierOf(Source{Name: i.URL}), i))
}

func offline(v *Verifier, i *issuertest.Issuer) *Verifier {
	v.issuers[0].ring.source = func(ctx context.Context) (string, error) {
		if i.Fetches.Add(1); i.Down.Load() {
			<-ctx.Done()
			return "", errors.New("frozen")
		}
		return string(i.JWKS()), nil
	}
	return v
}

func pass(d time.Duration) {
	<-time.After(d)
	synctest.Wait()
}

func codeOf(v *Verifier, token string) code.Code {
	if _, refused := v.Login(context.Background(), token); refused != nil {
		return refused.Code
	}
	return code.OK
}

func file(t *testing.T, content []byte) string {
	path := filepath.Join(t.TempDir(), "file")
	require.NoError(t, os.WriteFile(path, content, 0o600))
	return path
}

func TestRefusedTokens(t *testing.T) {
	i := issuertest.Start(t)
	v := withKeys(t, Source{Name: i.URL})
	with := func(c claims) string { return i.Token(time.Hour, c) }
	b, refused := v.Login(t.Context(), with(claims{"aud": []string{"other", "tierq"}, "exp": 4e9}))
	require.Nil(t, refused)
	require.Equal(t, api.Bearer{
		Caller: api.Caller{Tenant: "acme", Roles: api.RoleConsume}, Grants: "consume:mail-*",
		Expires: time.Unix(4e9, 0), Identity: api.Identity{Issuer: i.URL, Subject: "worker"},
	}, b)

	payload := strings.Split(with(nil), ".")[1]
	none := base64.RawURLEncoding.EncodeToString([]byte(`{"alg":"none"}`)) + "." + payload + "."
	shared := jose.JSONWebKey{Key: i.JWKS(), KeyID: i.Key().KeyID, Algorithm: "HS256"}
	foreign := issuertest.New("").Key()
	foreign.KeyID = i.Key().KeyID
	for name, c := range map[string]struct {
		token string
		code  code.Code
		text  string
	}{
		"none":            {none, code.AuthFailed, "alg"},
		"HS256":           {i.TokenBy(shared, time.Hour, nil), code.AuthFailed, "alg"},
		"wrong audience":  {with(claims{"aud": "other"}), code.AuthFailed, `audience "tierq"`},
		"no audience":     {with(claims{"aud": nil}), code.AuthFailed, `audience "tierq"`},
		"no exp":          {with(claims{"exp": nil}), code.AuthFailed, "no exp"},
		"wrong issuer":    {with(claims{"iss": i.URL + "/"}), code.AuthFailed, "auth.issuers"},
		"not yet":         {with(claims{"nbf": 4e9}), code.AuthFailed, "nbf"},
		"foreign key":     {i.TokenBy(foreign, time.Hour, nil), code.AuthFailed, "signature"},
		"foreign expired": {i.TokenBy(foreign, -time.Hour, nil), code.AuthFailed, "signature"},
		"large":           {with(claims{"x": strings.Repeat("x", maxTokenBytes)}), code.AuthFailed, "16384 bytes"},
		"no JWT":          {"a.b.c", code.AuthFailed, "cannot be read"},
		"expired":         {i.Token(-time.Second, nil), code.TokenExpired, "expired at"},
		"no rule":         {with(claims{"sub": "guest"}), code.NotPermitted, `"guest"`},
	} {
		b, refused := v.Login(t.Context(), c.token)
		require.NotNil(t, refused, name)
		require.Equal(t, c.code, refused.Code, name)
		require.Contains(t, refused.Text, c.text, name)
		require.Zero(t, b.Roles, name)
		require.Equal(t, c.code != code.AuthFailed, b.Identity.Subject != "",
			"%s: only a signature proves a name", name)
	}
}

func TestBadSignaturesCauseFewFetches(t *testing.T) {
	i := issuertest.Start(t)
	v := withKeys(t, Source{Name: i.URL})
	foreign, tokens := issuertest.New("").Key(), make([]string, 10_000)
	for n := range tokens {
		foreign.KeyID = []string{i.Key().KeyID, "", fmt.Sprint(n)}[min(n%20, 2)]
		tokens[n] = i.TokenBy(foreign, time.Hour, nil)
	}
	for _, token := range tokens {
		require.NotEqual(t, code.OK, codeOf(v, token))
	}
	require.LessOrEqual(t, i.Fetches.Load()-1, int64(2))
	require.Empty(t, v.cache)
}

func TestRotation(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		i := issuertest.New("https://login.example")
		v, first := inBubble(t, i), i.Token(time.Hour, nil)
		require.Equal(t, code.OK, codeOf(v, first), "the first call waits for the keys")
		i.Rotate()
		require.Equal(t, code.OK, codeOf(v, i.Token(time.Hour, nil)))
		i.Rotate()
		third := i.Token(time.Hour, nil)
		pass(fetchPause - time.Millisecond)
		require.Equal(t, code.Unavailable, codeOf(v, third), "a worker must not give up")
		pass(time.Millisecond)
		require.Equal(t, code.OK, codeOf(v, third))
		require.EqualValues(t, 3, i.Fetches.Load())

		require.Equal(t, code.OK, codeOf(v, first))
		i.Withdraw()
		pass(10 * time.Minute)
		require.Equal(t, code.AuthFailed, codeOf(v, first), "the cache does not outlive the key")
		require.Equal(t, code.OK, codeOf(v, third))

		pass(fetchPause)
		young := i.Token(time.Hour, nil)
		i.Rotate()
		i.Withdraw()
		require.Equal(t, code.OK, codeOf(v, i.Token(time.Hour, nil)))
		require.Equal(t, code.AuthFailed, codeOf(v, young), "its worker must renew at once")
		pass(time.Hour)
		require.Equal(t, code.TokenExpired, codeOf(v, third))
		require.Equal(t, code.TokenExpired, codeOf(v, first))
	})
}

func TestFrozenIssuer(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		i := issuertest.New("https://login.example")
		i.Down.Store(true)
		v := inBubble(t, i)
		waits := func(want code.Code) time.Duration {
			began := time.Now()
			require.Equal(t, want, codeOf(v, i.Token(time.Hour, nil)))
			return time.Since(began)
		}
		require.Equal(t, callerPatience, waits(code.Unavailable))
		pass(fetchTimeout + fetchPause)
		require.Zero(t, waits(code.Unavailable))
		i.Down.Store(false)
		pass(fetchTimeout + fetchPause)
		require.Zero(t, waits(code.OK))
		i.Down.Store(true)
		pass(24 * time.Hour)
		require.Zero(t, waits(code.OK), "the last keys stay")
	})
}

func TestCacheIsBounded(t *testing.T) {
	v := New(nil, zap.NewNop())
	for n := range 2 * maxCached {
		v.remember(sha256.Sum256(fmt.Append(nil, n)), verified{})
	}
	require.Len(t, v.cache, maxCached)
}

// The API server of Kubernetes has its own CA and RSA keys, and wants a token.
func TestClosedIssuer(t *testing.T) {
	private, err := rsa.GenerateKey(rand.Reader, 2048)
	require.NoError(t, err)
	key := jose.JSONWebKey{Key: private, KeyID: "k", Algorithm: "RS256"}
	jwks, err := json.Marshal(claims{"keys": []any{claims{"kty": "future"}, key.Public()}})
	require.NoError(t, err)
	plain := issuertest.Start(t)
	server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.Header.Get("Authorization") != "Bearer own":
			w.WriteHeader(http.StatusUnauthorized)
		case r.URL.Path == "/plain":
			http.Redirect(w, r, plain.URL+"/keys", http.StatusFound)
		case r.URL.Path == "/moved":
			http.Redirect(w, r, "/", http.StatusFound)
		case r.URL.Path == "/large":
			_, _ = w.Write(make([]byte, maxDocumentBytes+1))
		default:
			_, _ = w.Write(jwks)
		}
	}))
	defer server.Close()
	i := issuertest.New("cluster")
	s := Source{Name: i.URL, JWKSURL: server.URL, TokenFile: file(t, []byte("own\n"))}
	_, err = s.read(t.Context())
	require.ErrorContains(t, err, "certificate")
	s.CA = file(t, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}))
	saved := Source{Name: i.URL, JWKSFile: file(t, append([]byte("\ufeff"), jwks...))}
	for _, s := range []Source{s, saved} {
		require.NoError(t, s.CheckFiles())
		require.Equal(t, code.OK, codeOf(withKeys(t, s), i.TokenBy(key, time.Hour, nil)))
	}
	for path, want := range map[string]string{"/plain": "without https", "/moved": "401", "/large": "larger than"} {
		s.JWKSURL = server.URL + path
		_, err = s.read(t.Context())
		require.ErrorContains(t, err, want)
	}
	_, err = Source{Name: plain.URL + "/"}.read(t.Context())
	require.ErrorContains(t, err, "write that as issuer")
	secret := Source{JWKSFile: file(t, []byte(`{"keys":[{"kty":"oct","k":"c2VjcmV0"}]}`))}
	require.ErrorContains(t, secret.CheckFiles(), "jwks_file: the JWKS has 0 public keys")
}

func TestRules(t *testing.T) {
	rules := []Rule{
		{Claim: "groups", Value: "ops", Tenant: "default", Roles: api.RoleOperator},
		{Claim: "groups", Value: "pay", Tenant: "acme", Grants: "admin:pay-*"},
		{Claim: "groups", Value: "readers", Tenant: "acme", Roles: api.RoleConsume},
		{Claim: "groups", Value: "leads", Tenant: "acme", Roles: api.RoleAdmin},
		{Claim: "groups", Value: "zeta", Tenant: "zeta", Roles: api.RoleAdmin},
		{Claim: "sub", Value: "shop:*", Tenant: "acme", Grants: "produce:orders"},
		{Claim: "kubernetes.io.namespace", Value: "shop", Tenant: "acme", Grants: "produce:nested"},
		{Claim: "scope", Value: "send", Tenant: "acme", Grants: "produce:scoped"},
		{Claim: "email", Value: "a@example.com", Tenant: "acme", Grants: "produce:mail"},
		{Claim: "id", Value: "9007199254740993", Tenant: "acme", Grants: "produce:id"},
		{Claim: "any", Value: "*", Tenant: "acme", Grants: "produce:any"},
	}
	for text, want := range map[string]string{
		`{"groups":["zeta","pay"],"sub":"shop:web"}`:        "acme 7 admin:pay-*,produce:orders",
		`{"groups":["readers"],"sub":"shop:web"}`:           "acme 3 consume:*,produce:orders",
		`{"groups":"readers"}`:                              "acme 2 ",
		`{"groups":["pay","leads"]}`:                        "acme 4 ",
		`{"groups":["pay","ops"]}`:                          "default 8 ",
		`{"kubernetes.io":{"namespace":"shop"}}`:            "acme 1 produce:nested",
		`{"scope":"read send"}`:                             "acme 1 produce:scoped",
		`{"email":"a@example.com"}`:                         "acme 1 produce:mail",
		`{"id":9007199254740993}`:                           "acme 1 produce:id",
		`{"email":"a@example.com","email_verified":false}`:  " 0 ",
		`{"groups":"not ops","sub":"shopping","any":null}`:  " 0 ",
		`{"groups":["payments","Pay"],"any":{"some":true}}`: " 0 ",
	} {
		var c claimSet
		require.NoError(t, json.Unmarshal([]byte(text), &c))
		b := bearerBy(rules, c, "")
		require.Equal(t, want, fmt.Sprintf("%s %d %s", b.Tenant, b.Roles, b.Grants), text)
	}
}

func FuzzLogin(f *testing.F) {
	i := issuertest.Start(f)
	v := withKeys(f, Source{Name: i.URL})
	f.Add(issuertest.New(i.URL).Token(time.Hour, nil))
	f.Add(string(i.JWKS()))
	f.Fuzz(func(t *testing.T, text string) {
		require.NotEqual(t, code.OK, codeOf(v, text))
		if set, err := parseKeys(text); err == nil {
			require.Equal(t, len(set.keys) == 0, set.unusable() != nil)
			for _, k := range set.keys {
				require.True(t, k.Valid() && k.IsPublic())
			}
		}
	})
}
