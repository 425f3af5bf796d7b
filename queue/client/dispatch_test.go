package client

import (
	"testing"

	"github.com/stretchr/testify/require"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

func TestIgnoredOptionOfDispatchIsAnError(t *testing.T) {
	for _, asked := range []*tierqv1.GroupConfig{
		{KeyBatches: true}, {UnlimitedAttempts: true}, {DeadAtReceive: true}, {Fair: true},
	} {
		_, err := keptDispatch(&tierqv1.Group{Config: &tierqv1.GroupConfig{}}, asked)
		require.ErrorContains(t, err, "finish the upgrade")
		_, err = keptDispatch(&tierqv1.Group{Config: asked}, asked)
		require.NoError(t, err)
		_, err = keptDispatch(&tierqv1.Group{Config: asked}, nil)
		require.NoError(t, err)
	}
}
