package hands

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestCloseWaitsForDo(t *testing.T) {
	h, done := New(), false
	h.Do(func() { done = true })
	h.Close()
	h.Close()
	require.True(t, done)
}
