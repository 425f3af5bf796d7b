package api

import (
	"context"
	"testing"

	"connectrpc.com/connect"
	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/faketime"
	"github.com/tierq/tierq/node/internal/apierror"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/code"
)

// replacedHomes fences some moves, as a leader does that has just replaced the home.
type replacedHomes struct {
	unknownQueues
	fenced int
}

func (b *replacedHomes) MoveGroup(context.Context, string, Partition, string, uint64) (GroupInfo, error) {
	if b.fenced--; b.fenced >= 0 {
		return GroupInfo{}, code.New(code.MutationFenced, "")
	}
	return GroupInfo{}, nil
}

func TestMoveOutlastsTheReplacementOfItsHome(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		move := func(fenced int) error {
			s := groupService{NewServer(Options{Backend: &replacedHomes{fenced: fenced}})}
			m := &tierqv1.MoveGroupRequest{Queue: "q", Name: "g", ToHost: 2, Partition: new(uint32)}
			_, err := s.MoveGroup(t.Context(), connect.NewRequest(m))
			return err
		}
		require.NoError(t, move(2))
		require.Equal(t, code.MutationFenced, apierror.Of(move(1000)).Code)
	})
}
