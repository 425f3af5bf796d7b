package backup

import (
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

const tokensBackup = "0123456789abcdef"

var goldenTokens = []Token{
	{Tenant: "default", Name: "backup", Roles: []string{"backup"}},
	{Tenant: "shop", Grants: []string{"consume:mail-*", "produce:orders"}, SQS: true, ExpiresMs: 1_800_000_000_000},
}

func TestGoldenTokens(t *testing.T) {
	golden, err := os.ReadFile("testdata/tokens.v1.json")
	require.NoError(t, err)
	b, err := encodeTokens(tokensBackup, goldenTokens)
	require.NoError(t, err)
	require.Equal(t, string(golden), string(b))
	tokens, err := decodeTokens(tokensBackup, golden)
	require.NoError(t, err)
	require.Equal(t, goldenTokens, tokens)

	_, err = decodeTokens("0123456789abcde1", golden)
	require.ErrorIs(t, err, ErrCorrupt, "the list of another backup")
	for i := range b {
		b[i] ^= 1
		_, err := decodeTokens(tokensBackup, b)
		require.ErrorIs(t, err, ErrCorrupt, "byte %d", i)
		b[i] ^= 1
	}
}

func FuzzDecodeTokens(f *testing.F) {
	seed, err := encodeTokens(tokensBackup, goldenTokens)
	require.NoError(f, err)
	f.Add(seed)
	f.Fuzz(func(t *testing.T, b []byte) {
		tokens, err := decodeTokens(tokensBackup, b)
		if err != nil {
			require.ErrorIs(t, err, ErrCorrupt)
			return
		}
		again, err := encodeTokens(tokensBackup, tokens)
		require.NoError(t, err)
		require.Equal(t, b, again)
	})
}

func TestLackingTokens(t *testing.T) {
	until := func(ms uint64) Token { return Token{Tenant: "shop", Roles: []string{"admin"}, ExpiresMs: ms} }
	now := time.UnixMilli(100)
	require.Empty(t, lacking([]Token{until(100)}, nil, now), "an expired token")
	require.Empty(t, lacking([]Token{until(200)}, []Token{until(300)}, now), "a replacement")
	require.Equal(t, []Token{until(0)}, lacking([]Token{until(0), until(0)}, []Token{until(0), until(50)}, now))
}
