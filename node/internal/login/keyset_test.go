package login

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"maps"
	"math/big"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"github.com/tierq/tierq/internal/faketime"
	"github.com/tierq/tierq/internal/issuertest"
	"github.com/tierq/tierq/queue/code"
)

// jwk returns the public part of a key, with some fields replaced.
func jwk(t *testing.T, key jose.JSONWebKey, changes claims) (fields claims) {
	text, err := json.Marshal(key.Public())
	require.NoError(t, err)
	require.NoError(t, json.Unmarshal(text, &fields))
	maps.Copy(fields, changes)
	return fields
}

func jwks(t *testing.T, keys ...claims) *string {
	text, err := json.Marshal(claims{"keys": keys})
	require.NoError(t, err)
	return new(string(text))
}

func TestAKeySetWithdrawsEveryKeyThatItLacks(t *testing.T) {
	other := jwk(t, issuertest.New("").Key(), nil)
	for text, want := range map[string]code.Code{
		`{"keys":[]}`: code.AuthFailed,
		`{"keys":[{"kty":"oct","k":"c2VjcmV0"},7]}`:            code.AuthFailed,
		*jwks(t, slices.Repeat([]claims{other}, maxKeys+1)...): code.AuthFailed,
		// An answer that is no key set is an outage.
		``: code.OK, `{}`: code.OK, `null`: code.OK, `{"keys":null}`: code.OK, `{"keys":{}}`: code.OK,
		`{"error":"busy"}`: code.OK, `{"keys":[`: code.OK, `<html>`: code.OK,
	} {
		faketime.Test(t, func(t *testing.T) {
			i := issuertest.New("https://login.example")
			v, token := inBubble(t, i), i.Token(time.Hour, nil)
			require.Equal(t, code.OK, codeOf(v, token))
			i.Replaced.Store(&text)
			pass(10 * time.Minute)
			require.Equal(t, want, codeOf(v, token), "%.50s", text)
			require.Equal(t, want, codeOf(v, i.Token(time.Hour, nil)), "%.50s", text)
			i.Replaced.Store(nil)
			pass(fetchPause)
			require.Equal(t, code.OK, codeOf(v, token), "the key is listed again")
		})
	}
}

func TestFieldsThatVerifyNothingAreIgnored(t *testing.T) {
	private, err := rsa.GenerateKey(rand.Reader, 2048)
	require.NoError(t, err)
	template := &x509.Certificate{SerialNumber: big.NewInt(0x7a7b7c7d)}
	der, err := x509.CreateCertificate(rand.Reader, template, template, private.Public(), private)
	require.NoError(t, err)
	der = []byte(strings.Replace(string(der), "\x02\x04\x7a\x7b", "\x02\x04\xfa\x7b", 1))
	_, err = x509.ParseCertificate(der)
	require.ErrorContains(t, err, "negative serial number")

	key := jose.JSONWebKey{Key: private, KeyID: "k", Algorithm: "RS256"}
	for _, changes := range []claims{
		{"x5c": [][]byte{der}}, {"x5c": "text"}, {"x5t": "not a thumbprint"}, {"x5t#S256": "AA"}, {"x5u": "::"},
		{"n": base64.URLEncoding.EncodeToString(private.N.Bytes())},
	} {
		i := issuertest.Start(t)
		i.Replaced.Store(jwks(t, jwk(t, key, changes)))
		require.Equal(t, code.OK, codeOf(withKeys(t, Source{Name: i.URL}), i.TokenBy(key, time.Hour, nil)), changes)
	}
}

func TestSkippedKeysAreLoggedOnce(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		i := issuertest.New("https://login.example")
		reasons := map[string]string{
			"enc": `its use is "enc"`, "oct": `its kty is "oct"`, "private": "a private key",
			"oaep": `alg "RSA-OAEP"`, "short": "has 17 bits", "curve": "not a valid Ed448 key", "number": "strings",
		}
		keys := []claims{
			jwk(t, i.Key(), claims{"kid": "enc", "use": "enc"}), {"kid": "oct", "kty": "oct", "k": "c2VjcmV0"},
			jwk(t, i.Key(), claims{"kid": "private", "d": "c2VjcmV0"}),
			{"kid": "oaep", "kty": "RSA", "alg": "RSA-OAEP"},
			{"kid": "short", "kty": "RSA", "n": "AQAB", "e": "AQAB"}, {"kid": "curve", "kty": "OKP", "crv": "Ed448"},
			{"kid": "number", "kty": "RSA", "e": 65537},
		}
		core, logs := observer.New(zap.InfoLevel)
		v := offline(verifierOf(Source{Name: i.URL}), i)
		v.issuers[0].ring.log = zap.New(core)
		i.Replaced.Store(jwks(t, keys...))
		run(t, v)
		pass(time.Hour)
		slices.Reverse(keys)
		i.Replaced.Store(jwks(t, keys...))
		pass(time.Hour)

		require.Equal(t, 1, logs.FilterMessageSnippet("no usable key").Len())
		skipped := logs.FilterMessageSnippet("is skipped").All()
		require.Len(t, skipped, len(reasons))
		for _, line := range skipped {
			key := i.Key()
			key.KeyID = line.ContextMap()["kid"].(string)
			require.Contains(t, line.ContextMap()["reason"], reasons[key.KeyID])
			_, refused := v.Login(t.Context(), i.TokenBy(key, time.Hour, nil))
			require.Equal(t, code.AuthFailed, refused.Code)
			require.Contains(t, refused.Text, reasons[key.KeyID])
		}
	})
}

func TestBothNamesOfEd25519(t *testing.T) {
	_, private, err := ed25519.GenerateKey(nil)
	require.NoError(t, err)
	encode := base64.RawURLEncoding.EncodeToString
	for _, listed := range []string{"", "EdDSA", "Ed25519"} {
		i := issuertest.Start(t)
		i.Replaced.Store(jwks(t, jwk(t, jose.JSONWebKey{Key: private, KeyID: "k", Algorithm: listed}, nil)))
		v, payload := withKeys(t, Source{Name: i.URL}), strings.Split(i.Token(time.Hour, nil), ".")[1]
		for header, good := range map[string]bool{
			`{"alg":"Ed25519","kid":"k"}`: true, `{"alg":"EdDSA","kid":"k"}`: true, `{"alg":"Ed25519"}`: true,
			`{"alg":"ES256","kid":"k"}`: false,
		} {
			signed := encode([]byte(header)) + "." + payload
			signature := ed25519.Sign(private, []byte(signed))
			require.Equal(t, good, codeOf(v, signed+"."+encode(signature)) == code.OK, "%s %s", listed, header)
			signature[0]++
			require.NotEqual(t, code.OK, codeOf(v, signed+"."+encode(signature)))
		}
	}
}
