package route

import (
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
)

// Ask finds a call by the type of its request, so two calls must not share that type.
func TestEachUnaryCallHasItsOwnRequest(t *testing.T) {
	calls := 0
	protoregistry.GlobalFiles.RangeFilesByPackage("tierq.v1", func(file protoreflect.FileDescriptor) bool {
		for i := range file.Services().Len() {
			service := file.Services().Get(i)
			for j := range service.Methods().Len() {
				if m := service.Methods().Get(j); !m.IsStreamingClient() {
					require.Equal(t, "/"+string(service.FullName())+"/"+string(m.Name()), procedures()[m.Input()])
					calls++
				}
			}
		}
		return true
	})
	require.Greater(t, calls, 50)
}
