package node

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"

	"go.uber.org/zap"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/internal/advice"
	"github.com/tierq/tierq/internal/ctxtime"
	"github.com/tierq/tierq/node/notation"
	"github.com/tierq/tierq/queue/certs"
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
		return nil, fmt.Errorf("auth.operator_token_file: %s holds no token: write one there with %s",
			c.Auth.OperatorTokenFile, advice.Command("tierq token generate > %s", c.Auth.OperatorTokenFile))
	}
	return &hash, nil
}

// watchOperatorToken follows the token's file until ctx ends. A file that holds no token leaves the last one in force.
func (n *Node) watchOperatorToken(ctx context.Context) {
	if n.cfg.Auth == nil || n.cfg.Auth.OperatorTokenFile == "" {
		return
	}
	told := ""
	for ctxtime.Sleep(ctx, certs.Interval) == nil {
		hash, err := n.cfg.operatorToken()
		if err != nil {
			if err.Error() != told {
				n.log.Warn("the operator's token is not reloaded: the former token stays valid", zap.Error(err))
			}
			told = err.Error()
			continue
		}
		if told = ""; n.access.ReplaceOperator(hash) {
			n.log.Info("the operator's token was reloaded: the former token is refused")
		}
	}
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
