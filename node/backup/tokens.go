package backup

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/tierq/tierq/host/catalog"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

const (
	// tokensFile lists a backup's tokens. It is not part of the manifest, in which older programs refuse a new field.
	tokensFile = "tokens.json"

	tokensFormat  = "tierq-backup-tokens"
	tokensVersion = 1
	// maxTokensBytes is above the most tokens with the longest grants and names.
	maxTokensBytes = 256 << 20
)

// Token describes an access token. It has neither the secret nor its hash.
type Token struct {
	Tenant string `json:"tenant"`
	Name   string `json:"name,omitempty"`
	// A token has either Roles or Grants.
	Roles  []string `json:"roles,omitempty"`
	Grants []string `json:"grants,omitempty"`
	// SQS says that the token also signs SQS requests.
	SQS bool `json:"sqs,omitempty"`
	// ExpiresMs is a Unix time; 0: never.
	ExpiresMs uint64 `json:"expires_unix_ms,omitempty"`
}

func tokenOf(t *tierqv1.Token) Token {
	return Token{
		Tenant: t.Tenant, Name: t.Name, Roles: t.Roles, Grants: t.Grants, SQS: t.Sqs, ExpiresMs: t.ExpiresUnixMs,
	}
}

// purpose is equal for a token and its replacement, which may expire at another time.
func (t Token) purpose() string {
	return fmt.Sprintf("%q %q %q %q %t", t.Tenant, t.Name, t.Roles, t.Grants, t.SQS)
}

// tokenList is the content of the tokensFile. Like a manifest, it has one encoding.
type tokenList struct {
	Format  string `json:"format"`
	Version int    `json:"version"`
	// Backup is the manifest's ID.
	Backup   string  `json:"backup"`
	Tokens   []Token `json:"tokens"`
	Checksum string  `json:"checksum"`
}

func encodeTokens(backupID string, tokens []Token) ([]byte, error) {
	l := tokenList{Format: tokensFormat, Version: tokensVersion, Backup: backupID, Tokens: tokens}
	b, err := marshal(l)
	if err != nil {
		return nil, err
	}
	l.Checksum = fmt.Sprintf("%08x", crc32.Checksum(b, castagnoli))
	return marshal(l)
}

// decodeTokens reads what encodeTokens wrote for a backup, and nothing else. Its errors wrap ErrCorrupt.
func decodeTokens(backupID string, b []byte) ([]Token, error) {
	var l tokenList
	d := json.NewDecoder(bytes.NewReader(b))
	if err := d.Decode(&l); err != nil {
		return nil, fmt.Errorf("%w: at offset %d: %v", ErrCorrupt, d.InputOffset(), err)
	}
	if l.Version != tokensVersion || len(l.Tokens) > catalog.MaxAccessTokens {
		return nil, fmt.Errorf("%w: at offset 0: version %d with %d tokens: this binary reads version %d with up to %d",
			ErrCorrupt, l.Version, len(l.Tokens), tokensVersion, catalog.MaxAccessTokens)
	}
	again, err := encodeTokens(backupID, l.Tokens)
	if at := differ(b, again); err != nil || at >= 0 {
		return nil, fmt.Errorf("%w: at offset %d: it is not as it was written for this backup", ErrCorrupt, max(at, 0))
	}
	return l.Tokens, nil
}

// writeTokens writes no file if there are no tokens.
func (m *Manifest) writeTokens(dir string, tokens []Token) error {
	if len(tokens) == 0 {
		return nil
	}
	slices.SortStableFunc(tokens, func(a, b Token) int {
		return cmp.Or(cmp.Compare(a.Tenant, b.Tenant), cmp.Compare(a.Name, b.Name))
	})
	b, err := encodeTokens(m.ID, tokens)
	if err != nil {
		return err
	}
	return writeFile(dir, tokensFile, b)
}

// readTokens returns none for a backup without the file.
func (m *Manifest) readTokens(dir string) ([]Token, error) {
	path := filepath.Join(dir, tokensFile)
	f, err := os.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	defer f.Close()
	b, err := io.ReadAll(io.LimitReader(f, maxTokensBytes))
	if err != nil {
		return nil, err
	}
	tokens, err := decodeTokens(m.ID, b)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return tokens, nil
}
