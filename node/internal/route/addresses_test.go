package route

import (
	"errors"
	"testing"

	"connectrpc.com/connect"
	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/code"
)

func TestAnOlderHostsAnswerLosesUnspecifiedAddresses(t *testing.T) {
	answer := func(unspecified string) proto.Message {
		return &tierqv1.ReceiveResponse{
			Messages:  []*tierqv1.Message{{LastFailure: "no server at 0.0.0.0:80"}},
			Elsewhere: []*tierqv1.PartitionHome{{Host: 2, Api: unspecified}, {Host: 3, Api: "10.0.0.3:7188"}},
		}
	}
	got := answer("[::]:7188")
	(&Router{Unnamed: func() bool { return true }}).passAnswer(got)
	require.True(t, proto.Equal(answer(""), got), "%v", got)
}

func TestAnOlderHostsRefusalLosesUnspecifiedAddresses(t *testing.T) {
	const text = "host 2 at 0.0.0.0:7288 is the home of group w: go there"
	sent := connect.NewError(connect.CodeFailedPrecondition, errors.New(text))
	detail, err := connect.NewErrorDetail(&tierqv1.ErrorDetail{
		Code: uint32(code.NotOwner), Text: text, HomeHost: 2, HomeApi: "0.0.0.0:7288", LeaderApi: "10.0.0.3:7188"})
	require.NoError(t, err)
	sent.AddDetail(detail)

	got := failure(2, sent)
	require.EqualError(t, got, "failed_precondition: host 2 is the home of group w: go there")
	require.True(t, proto.Equal(tierqv1.DetailOf(got), &tierqv1.ErrorDetail{
		Code: uint32(code.NotOwner), Text: "host 2 is the home of group w: go there", HomeHost: 2,
		LeaderApi: "10.0.0.3:7188"}))
}
