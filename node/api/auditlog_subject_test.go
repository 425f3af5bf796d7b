package api

import (
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

// A new act must name a queue, or be listed here with a look at subjectOf.
func TestEveryActHasASubject(t *testing.T) {
	var withoutQueue []string
	protoregistry.GlobalFiles.RangeFilesByPackage("tierq.v1", func(f protoreflect.FileDescriptor) bool {
		for i := range f.Services().Len() {
			service := f.Services().Get(i)
			for j := range service.Methods().Len() {
				m := service.Methods().Get(j)
				input, err := protoregistry.GlobalTypes.FindMessageByName(m.Input().FullName())
				require.NoError(t, err)
				_, field := queueOf(input.New().Interface())
				if field == "" && isAct("/"+string(service.FullName())+"/"+string(m.Name())) {
					withoutQueue = append(withoutQueue, string(m.Name()))
				}
			}
		}
		return true
	})
	require.ElementsMatch(t, []string{
		"PutTenant", "DeleteTenant", "CreateToken", "RevokeToken", // a tenant
		"MoveLeader", "RebuildReplica", // a shard's queue
		"CreateJoinToken", "DrainHost", "RemoveHost", "Rebalance", "AcceptClock", "Replicate", "ChangeFleetLayout",
		"PauseRepair", "RecordBackup", "SetStandby",
	}, withoutQueue)
}

func TestRefusedRequestsOfEachProtocol(t *testing.T) {
	const binary, text = "\x0a\x01q", `{"name":"q"}`
	for contentType, body := range map[string]string{
		"application/proto": binary, "application/json; charset=utf-8": text,
		"application/grpc": "\x00\x00\x00\x00\x03" + binary, "application/grpc-web+json": "\x00\x00\x00\x00\x0c" + text,
	} {
		var m tierqv1.DeleteQueueRequest
		require.True(t, decodeRefused(contentType, []byte(body), &m), contentType)
		require.Equal(t, "q", m.GetName())
	}
}

func FuzzDecodeRefused(f *testing.F) {
	f.Add("application/grpc", []byte("\x00\x00\x00\x00\x03\x0a\x01q"))
	f.Fuzz(func(_ *testing.T, contentType string, body []byte) {
		decodeRefused(contentType, body, &tierqv1.CreateTokenRequest{})
	})
}
