package login

import (
	"cmp"
	"context"
	"crypto/rsa"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/go-jose/go-jose/v4"
)

const (
	// maxKeys bounds the signature checks for a token that names no key, and the skipped keys that a set remembers.
	maxKeys = 100
	// minRSABits is the least that package rsa verifies with.
	minRSABits = 1024
)

// keySet is an issuer's public keys at one time. nil means that they are unknown.
type keySet struct {
	text    string
	keys    []jose.JSONWebKey
	skipped []skippedKey
	// former are the keys of the set before this one.
	former []jose.JSONWebKey
	// expires is zero unless the keys come from the keyStore.
	expires time.Time
}

// skippedKey is an entry of a JWKS that verifies no signature.
type skippedKey struct{ id, reason string }

// parseKeys skips the keys that it cannot use, as RFC 7517 asks. A JWKS without usable keys is no error, because it
// withdraws all keys.
func parseKeys(text string) (*keySet, error) {
	var list struct{ Keys []json.RawMessage }
	if json.Unmarshal([]byte(text), &list) != nil || list.Keys == nil {
		return nil, errors.New(`the keys are not a JWKS, which is JSON of the form {"keys": […]}`)
	}
	set := &keySet{text: text}
	for _, raw := range list.Keys {
		var fields keyFields
		key, err := fields.parse(raw)
		if err == nil && len(set.keys) == maxKeys {
			err = fmt.Errorf("the JWKS has more than %d keys for signatures", maxKeys)
		}
		if err == nil {
			set.keys = append(set.keys, key)
		} else if len(set.skipped) < maxKeys {
			set.skipped = append(set.skipped, skippedKey{fields.ID, fmt.Sprintf("%.200s", err)})
		}
	}
	return set, nil
}

// keyFields are the fields of a JWK that bear on a signature. go-jose also checks certificates and thumbprints, and
// refuses those of some issuers.
type keyFields struct {
	Type    string `json:"kty"`
	ID      string `json:"kid,omitempty"`
	Use     string `json:"use,omitempty"`
	Alg     string `json:"alg,omitempty"`
	Curve   string `json:"crv,omitempty"`
	N       string `json:"n,omitempty"`
	E       string `json:"e,omitempty"`
	X       string `json:"x,omitempty"`
	Y       string `json:"y,omitempty"`
	Private string `json:"d,omitempty"`
}

// parse returns a key, or why the key is of no use. The error has no key material.
func (f *keyFields) parse(raw json.RawMessage) (key jose.JSONWebKey, _ error) {
	switch err := json.Unmarshal(raw, f); {
	case err != nil:
		return key, errors.New("it is not a JSON object whose key fields are strings")
	case f.Use != "" && f.Use != "sig":
		return key, fmt.Errorf("its use is %.20q, not sig", f.Use)
	case f.Type != "RSA" && f.Type != "EC" && f.Type != "OKP":
		return key, fmt.Errorf("its kty is %.20q, not RSA, EC or OKP", f.Type)
	case f.Private != "":
		return key, errors.New("it is a private key, so anybody who reads the JWKS can sign with it")
	case f.Alg != "" && !slices.Contains(asymmetric, jose.SignatureAlgorithm(f.Alg)):
		return key, fmt.Errorf("its alg %.20q is not accepted", f.Alg)
	}
	for _, number := range []*string{&f.N, &f.E, &f.X, &f.Y} {
		*number = strings.TrimRight(*number, "=") // Some issuers pad their base64.
	}
	reduced, _ := json.Marshal(f) // Strings always have JSON.
	if err := key.UnmarshalJSON(reduced); err != nil {
		return key, fmt.Errorf("it is not a valid %s key: %s", cmp.Or(f.Curve, f.Type),
			strings.TrimPrefix(err.Error(), "go-jose/go-jose: "))
	}
	if k, ok := key.Key.(*rsa.PublicKey); ok && k.N.BitLen() < minRSABits {
		return key, fmt.Errorf("it has %d bits, and an RSA key needs %d", k.N.BitLen(), minRSABits)
	}
	if !key.Valid() {
		return key, errors.New("it is not a valid public key")
	}
	return key, nil
}

// unusable says why a set verifies nothing, and returns nil if the set has a key.
func (s *keySet) unusable() error {
	switch {
	case len(s.keys) > 0:
		return nil
	case len(s.skipped) == 0:
		return errors.New("the JWKS has 0 public keys for signatures: it is empty")
	}
	return fmt.Errorf("the JWKS has 0 public keys for signatures: all are skipped, such as the key %.100q, because %s",
		s.skipped[0].id, s.skipped[0].reason)
}

// candidates returns the keys that may have signed under a header.
func (s *keySet) candidates(h jose.Header) (keys publicKeys) {
	if s == nil {
		return nil
	}
	for _, k := range s.keys {
		if (h.KeyID == "" || h.KeyID == k.KeyID) && (k.Algorithm == "" || sameAlgorithm(k.Algorithm, h.Algorithm)) {
			keys = append(keys, k.Key)
		}
	}
	return keys
}

// knowsSigner is false if newer keys might verify a token. Without a key's id, only the signature tells.
func (s *keySet) knowsSigner(token string, h jose.Header) bool {
	keys := s.candidates(h)
	if h.KeyID != "" {
		return len(keys) > 0
	}
	_, err := keys.VerifySignature(context.Background(), token)
	return err == nil
}

// had reports whether the former set listed the key that a header names.
func (s *keySet) had(h jose.Header) bool {
	named := func(k jose.JSONWebKey) bool { return k.KeyID == h.KeyID }
	return s != nil && h.KeyID != "" && slices.ContainsFunc(s.former, named)
}

// whySkipped returns why the key that a header names was skipped, or "".
func (s *keySet) whySkipped(h jose.Header) string {
	if s == nil || h.KeyID == "" {
		return ""
	}
	if i := slices.IndexFunc(s.skipped, func(k skippedKey) bool { return k.id == h.KeyID }); i >= 0 {
		return s.skipped[i].reason
	}
	return ""
}
