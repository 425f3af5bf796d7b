package route

import (
	"context"
	"testing"
	"time"

	"connectrpc.com/connect"
	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/faketime"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/code"
)

func TestAChangeInSomePartitionsIsNotCalledNone(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		// reset has three partitions. Those from first on refuse for a while.
		reset := func(first uint32, refusal code.Code, lasts time.Duration) *code.Error {
			until := time.Now().Add(lasts)
			_, err := ChangeEach(func(
				_ context.Context, req *connect.Request[tierqv1.ResetGroupRequest],
			) (*connect.Response[tierqv1.ResetGroupResponse], error) {
				if req.Msg.GetPartition() >= first && time.Now().Before(until) {
					return nil, &code.Error{Code: refusal, Effect: code.EffectNone}
				}
				return connect.NewResponse(&tierqv1.ResetGroupResponse{Group: &tierqv1.Group{}}), nil
			}, MergeGroup)(t.Context(), &tierqv1.ResetGroupRequest{}, 3)
			return code.Of(err)
		}
		require.Nil(t, reset(2, code.NoLeader, time.Second))
		require.Equal(t, code.EffectNone, reset(0, code.NoLeader, time.Hour).Effect)
		for _, refusal := range []code.Code{code.NoLeader, code.MutationFenced} {
			e := reset(2, refusal, time.Hour)
			require.Equal(t, []any{refusal, code.EffectMaybe}, []any{e.Code, e.Effect})
			require.Regexp(t, "^partition 2: .*other partitions may have made the change", e.Text)
		}
	})
}

func TestAGroupsChangeBeyondPartitionZeroIsNotCalledNone(t *testing.T) {
	r := &Router{Shards: func(context.Context, string) ([]uint64, int, error) { return []uint64{7, 8, 9}, 3, nil }}
	for refusing, want := range []code.Effect{code.EffectNone, code.EffectMaybe, code.EffectMaybe} {
		_, err := Everywhere(t.Context(), r, "q", &tierqv1.PauseGroupRequest{},
			func(_ *tierqv1.PauseGroupRequest, p, _ int) (*tierqv1.PauseGroupResponse, error) {
				if p == refusing {
					return nil, &code.Error{Code: code.NoLeader, Effect: code.EffectNone}
				}
				return &tierqv1.PauseGroupResponse{}, nil
			}, MergeGroup)
		require.Equal(t, []any{code.NoLeader, want}, []any{code.Of(err).Code, code.Of(err).Effect}, refusing)
	}
}
