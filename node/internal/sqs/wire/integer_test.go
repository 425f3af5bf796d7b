package wire

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestJSONNumbersLoseTheirFraction(t *testing.T) {
	for text, want := range map[string]Integer{"5": 5, "5.0": 5, "1.5": 1, "1e2": 100, "-0.5": -1} {
		r, err := DecodeJSON("SendMessage", []byte(`{"DelaySeconds":`+text+`}`))
		require.NoError(t, err)
		require.Equal(t, want, *r.DelaySeconds, text)
	}
	for _, text := range []string{`"5"`, "true", "1e300", "99999999999999999999", "[]"} {
		_, err := DecodeJSON("SendMessage", []byte(`{"DelaySeconds":`+text+`}`))
		require.ErrorContains(t, err, "DelaySeconds has the wrong type", text)
	}
}
