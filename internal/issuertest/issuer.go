// Package issuertest is an OpenID issuer on loopback, for tests.
package issuertest

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"encoding/json"
	"maps"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"

	"github.com/tierq/tierq/internal/fleettest"
)

// Audience is the aud of the tokens.
const Audience = "tierq"

// Claims replace those of a token. A nil value removes the claim.
type Claims = map[string]any

// Issuer serves discovery, and its keys at /keys. It is safe for concurrent use.
type Issuer struct {
	URL string
	// Down makes the issuer answer with 503.
	Down atomic.Bool
	// Fetches counts the answers with keys.
	Fetches atomic.Int64
	// Replaced, if not nil, is the text that stands in place of the keys.
	Replaced atomic.Pointer[string]

	mu   sync.Mutex
	keys []jose.JSONWebKey // the last key signs
}

// Start runs an issuer until the test ends.
func Start(t testing.TB) *Issuer {
	i := New("")
	server := fleettest.NewServer(t, i)
	i.URL = "http://" + server.Listener.Addr().String()
	server.Start()
	return i
}

// New returns an issuer without a listener.
func New(url string) *Issuer {
	i := &Issuer{URL: url}
	i.Rotate()
	return i
}

func (i *Issuer) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	switch {
	case i.Down.Load():
		w.WriteHeader(http.StatusServiceUnavailable)
	case r.URL.Path == "/.well-known/openid-configuration":
		_ = json.NewEncoder(w).Encode(Claims{"issuer": i.URL, "jwks_uri": i.URL + "/keys"})
	case r.URL.Path == "/keys":
		i.Fetches.Add(1)
		_, _ = w.Write(i.JWKS())
	default:
		http.NotFound(w, r)
	}
}

// JWKS returns the public keys.
func (i *Issuer) JWKS() []byte {
	if text := i.Replaced.Load(); text != nil {
		return []byte(*text)
	}
	i.mu.Lock()
	defer i.mu.Unlock()
	var set jose.JSONWebKeySet
	for _, k := range i.keys {
		set.Keys = append(set.Keys, k.Public())
	}
	return must(json.Marshal(set))
}

// Rotate signs with a new key from now on. The former keys stay listed.
func (i *Issuer) Rotate() {
	key := must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader))
	i.mu.Lock()
	defer i.mu.Unlock()
	i.keys = append(i.keys, jose.JSONWebKey{Key: key, KeyID: rand.Text(), Algorithm: string(jose.ES256), Use: "sig"})
}

// Withdraw unlists the former keys.
func (i *Issuer) Withdraw() {
	i.mu.Lock()
	defer i.mu.Unlock()
	i.keys = i.keys[len(i.keys)-1:]
}

// Key returns the private key that signs.
func (i *Issuer) Key() jose.JSONWebKey {
	i.mu.Lock()
	defer i.mu.Unlock()
	return i.keys[len(i.keys)-1]
}

// Token returns a JWT with the sub "worker". Its exp is rounded down to a second.
func (i *Issuer) Token(life time.Duration, claims Claims) string {
	return i.TokenBy(i.Key(), life, claims)
}

// TokenBy is Token with any key.
func (i *Issuer) TokenBy(key jose.JSONWebKey, life time.Duration, claims Claims) string {
	now := time.Now()
	all := Claims{"iss": i.URL, "aud": Audience, "sub": "worker", "iat": now.Unix(), "exp": now.Add(life).Unix()}
	maps.Copy(all, claims)
	maps.DeleteFunc(all, func(_ string, value any) bool { return value == nil })
	signer := must(jose.NewSigner(jose.SigningKey{Algorithm: jose.SignatureAlgorithm(key.Algorithm), Key: key}, nil))
	return must(jwt.Signed(signer).Claims(all).Serialize())
}

func must[T any](value T, err error) T {
	if err != nil {
		panic("BUG: " + err.Error())
	}
	return value
}
