package yamlfile

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// limits has the key max_bytes without a field of its own.
type limits struct {
	Name  string `yaml:"name"`
	bytes *uint64
}

func (*limits) YAMLKeys() []string { return []string{"max_bytes"} }

func (l *limits) YAMLValue(key string) any {
	if key != "max_bytes" {
		return nil
	}
	return &l.bytes
}

func TestAStructMayHaveMoreKeysThanFields(t *testing.T) {
	format := Format{MaxBytes: 1 << 10}
	var got limits
	require.Empty(t, format.Decode([]byte("{<<: {max_bytes: 1}, name: a, max_bytes: 2KiB}"), &got).Findings)
	require.Equal(t, limits{"a", new(uint64(2048))}, got)
	require.EqualError(t, Join(format.Decode([]byte("Max-Bytes: 1"), &got).Findings),
		`unknown key "Max-Bytes" at line 1: write max_bytes`)
}
