package admission

import (
	"bytes"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestQueueOf(t *testing.T) {
	for head, want := range map[string]string{
		`{"queue":"orders","messages":[`: "orders", " {\n \"queue\" : \"a\"": "a",
		`{"messages":[],"queue":"a"}`: "", `{"queue":"cut`: "", ``: "",
	} {
		require.Equal(t, want, string(queueOf([]byte(head), true)), head)
	}
	for head, want := range map[string]string{
		"\x0a\x06orders\x12": "orders", "\x0a\x06cut": "", "\x12\x01a": "", "": "",
	} {
		require.Equal(t, want, string(queueOf([]byte(head), false)), head)
	}
}

func FuzzQueueOf(f *testing.F) {
	f.Add([]byte(`{"queue":"orders"}`), true)
	f.Add([]byte("\x0a\x06orders"), false)
	f.Fuzz(func(t *testing.T, head []byte, isJSON bool) {
		require.True(t, bytes.Contains(head, queueOf(head, isJSON)))
	})
}
