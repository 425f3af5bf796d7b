package node

import (
	"crypto/sha256"
	"errors"
	"fmt"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/node/notation"
)

func (c *Config) needsTokens() bool { return c.Auth != nil && c.Auth.Required }

// operatorToken returns the hash of the operator's token; nil if the configuration names none.
func (c *Config) operatorToken() (*[sha256.Size]byte, error) {
	if c.Auth == nil || c.Auth.OperatorTokenFile == "" {
		return nil, nil
	}
	token, err := notation.ReadToken(c.Auth.OperatorTokenFile)
	if err != nil && !errors.Is(err, notation.ErrNoToken) {
		return nil, fmt.Errorf("auth.operator_token_file: %w", err)
	}
	hash, ok := catalog.HashAccessToken(token)
	if !ok {
		return nil, fmt.Errorf("auth.operator_token_file: %s holds no token: write one there with `tierq token generate`", c.Auth.OperatorTokenFile)
	}
	return &hash, nil
}

// NewOperatorToken returns the text of a token for AuthConfig.OperatorTokenFile.
func NewOperatorToken() string {
	_, text := catalog.NewAccessToken(catalog.DefaultTenant, catalog.RoleOperator, "")
	return text
}

// ReadJoinToken returns the token for Join that the file at path holds. An error names the file, never its content.
func ReadJoinToken(path string) (string, error) {
	token, err := notation.ReadToken(path)
	if err != nil {
		return "", err
	}
	if _, _, err := catalog.ParseJoinToken(token); err != nil {
		return "", fmt.Errorf("%s: %w", path, err)
	}
	return token, nil
}
