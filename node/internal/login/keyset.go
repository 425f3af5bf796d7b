package login

import (
	"context"
	"crypto"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"github.com/coreos/go-oidc/v3/oidc"
	"github.com/go-jose/go-jose/v4"
)

// maxKeys bounds the signature checks for a token that names no key.
const maxKeys = 100

// keySet is an issuer's public keys at one time. nil has no keys.
type keySet struct {
	text string
	keys []jose.JSONWebKey
	// former are the keys of the set before this one.
	former []jose.JSONWebKey
}

// parseKeys skips the keys that it cannot use, as RFC 7517 asks.
func parseKeys(text string) (*keySet, error) {
	var list struct{ Keys []json.RawMessage }
	if json.Unmarshal([]byte(text), &list) != nil {
		return nil, errors.New(`the keys are not a JWKS, which is JSON of the form {"keys": […]}`)
	}
	set := &keySet{text: text}
	for _, raw := range list.Keys {
		var k jose.JSONWebKey
		if json.Unmarshal(raw, &k) == nil && k.IsPublic() && k.Valid() && (k.Use == "" || k.Use == "sig") {
			set.keys = append(set.keys, k)
		}
	}
	if len(set.keys) == 0 || len(set.keys) > maxKeys {
		return nil, fmt.Errorf("the JWKS has %d public keys for signatures, and needs 1 to %d", len(set.keys), maxKeys)
	}
	return set, nil
}

// candidates returns the keys that may have signed under a header.
func (s *keySet) candidates(h jose.Header) (keys []crypto.PublicKey) {
	if s == nil {
		return nil
	}
	for _, k := range s.keys {
		if (h.KeyID == "" || h.KeyID == k.KeyID) && (k.Algorithm == "" || k.Algorithm == h.Algorithm) {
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
	_, err := (&oidc.StaticKeySet{PublicKeys: keys}).VerifySignature(context.Background(), token)
	return err == nil
}

// had reports whether the former set listed the key that a header names.
func (s *keySet) had(h jose.Header) bool {
	named := func(k jose.JSONWebKey) bool { return k.KeyID == h.KeyID }
	return s != nil && h.KeyID != "" && slices.ContainsFunc(s.former, named)
}
