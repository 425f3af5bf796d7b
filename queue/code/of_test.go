package code

import (
	"errors"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestOfAndIsFindAWrappedError(t *testing.T) {
	refusal := New(NotOwner, "go elsewhere")
	wrapped := fmt.Errorf("receive: %w", refusal)
	require.Same(t, refusal, Of(wrapped))
	require.True(t, Is(wrapped, NoLeader, NotOwner))
	require.False(t, Is(wrapped, NoLeader))
	for _, err := range []error{nil, errors.New("plain")} {
		require.Nil(t, Of(err))
		require.False(t, Is(err, NotOwner, 0))
	}
}
