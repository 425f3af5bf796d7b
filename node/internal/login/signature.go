package login

import (
	"context"
	"crypto"
	"crypto/ed25519"
	"errors"

	"github.com/go-jose/go-jose/v4"
)

// algEd25519 is the name that RFC 9864 gives to EdDSA with the curve Ed25519. go-jose knows only EdDSA.
const algEd25519 = "Ed25519"

// asymmetric lists the algorithms that count. With a symmetric algorithm, anybody could sign with the public key.
var asymmetric = []jose.SignatureAlgorithm{
	jose.RS256, jose.RS384, jose.RS512, jose.PS256, jose.PS384, jose.PS512,
	jose.ES256, jose.ES384, jose.ES512, jose.EdDSA, algEd25519,
}

func isEdDSA(alg string) bool { return alg == algEd25519 || alg == string(jose.EdDSA) }

func sameAlgorithm(a, b string) bool { return a == b || isEdDSA(a) && isEdDSA(b) }

var errSignature = errors.New("no key of the issuer matches")

// publicKeys is an oidc.KeySet that also takes algEd25519.
type publicKeys []crypto.PublicKey

// VerifySignature returns the payload of a token that one of the keys has signed.
func (keys publicKeys) VerifySignature(_ context.Context, token string) ([]byte, error) {
	signed, err := jose.ParseSignedCompact(token, asymmetric)
	if err != nil {
		return nil, err
	}
	for _, key := range keys {
		if k, ok := key.(ed25519.PublicKey); ok {
			key = edKey(k)
		}
		if payload, err := signed.Verify(key); err == nil {
			return payload, nil
		}
	}
	return nil, errSignature
}

// edKey is a jose.OpaqueVerifier for both names of the algorithm.
type edKey ed25519.PublicKey

func (k edKey) VerifyPayload(payload, signature []byte, alg jose.SignatureAlgorithm) error {
	if !isEdDSA(string(alg)) || !ed25519.Verify(ed25519.PublicKey(k), payload, signature) {
		return errSignature
	}
	return nil
}
