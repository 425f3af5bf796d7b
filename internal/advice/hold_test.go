package advice

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestHoldKeepsAKeyAsText(t *testing.T) {
	for key, flags := range map[string]string{
		"": "--whole-group", "a-1": "--key a-1", "é$(x)'y": `--key 'é$(x)'\''y'`,
		"a`b": "--key-base64 YWBi", "\x1b[m": "--key-base64 G1tt", "\xff\x00": "--key-base64 /wA=",
		"--": "--key-base64 LS0=", "a -- b": "--key-base64 YSAtLSBi", "\u202e": "--key-base64 4oCu",
	} {
		require.Equal(t, "`tierq group lift q g "+flags+" --tenant t`",
			In("t", "tierq group lift q g %s", Hold([]byte(key))))
	}
}
