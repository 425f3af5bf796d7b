package node

import (
	"bufio"
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"connectrpc.com/connect"
	"connectrpc.com/grpchealth"
	"connectrpc.com/grpcreflect"
	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/tierq/tierq/internal/fleettest"
	"github.com/tierq/tierq/internal/network"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
)

// rawStatus sends the bytes of a request to a host's API port, and returns the status of the answer.
func rawStatus(t *testing.T, n *Node, request string) int {
	conn, err := network.Dial(t.Context(), n.APIAddr().String())
	require.NoError(t, err)
	defer conn.Close()
	_, err = io.WriteString(conn, request)
	require.NoError(t, err)
	resp, err := http.ReadResponse(bufio.NewReader(conn), nil)
	require.NoError(t, err)
	return resp.StatusCode
}

// grpcHealth asks for a service's status. The wrappers have the wire format of the health service's messages.
func grpcHealth(t *testing.T, n *Node, service string) (grpchealth.Status, error) {
	url := "http://" + n.APIAddr().String() + "/grpc.health.v1.Health/Check"
	resp, err := connect.NewClient[wrapperspb.StringValue, wrapperspb.Int32Value](http.DefaultClient, url,
		connect.WithGRPC()).CallUnary(t.Context(), connect.NewRequest(wrapperspb.String(service)))
	if err != nil {
		return 0, err
	}
	return grpchealth.Status(resp.Msg.GetValue()), nil
}

func awaitHealth(t *testing.T, n *Node, plain int, grpc grpchealth.Status) {
	t.Helper()
	fleettest.Await(t, func() bool {
		got, err := grpcHealth(t, n, "")
		return err == nil && got == grpc && rawStatus(t, n, "GET /health HTTP/1.0\r\n\r\n") == plain
	})
}

func TestHealthNeedsNoTokenAndFollowsTheHost(t *testing.T) {
	fleettest.Run(t, testHealthNeedsNoTokenAndFollowsTheHost)
}

func testHealthNeedsNoTokenAndFollowsTheHost(t *testing.T) {
	var ahead atomic.Int64
	tokens := wantTokens(t)
	d, _ := devFleet(t, func(c *Config) {
		if tokens(c); c.Host == 1 {
			c.wall = func() time.Time { return time.Now().Add(time.Duration(ahead.Load())) }
		}
	})
	n := d.Nodes[0]
	awaitHealth(t, n, http.StatusOK, grpchealth.StatusServing)
	for _, request := range []string{
		"OPTIONS /health HTTP/1.0\r\n\r\n",
		"HEAD /health?from=lb HTTP/1.1\r\nHost: queues.example\r\nUser-Agent: Mozilla/5.0\r\n\r\n",
	} {
		require.Equal(t, http.StatusOK, rawStatus(t, n, request), request)
	}
	require.Equal(t, http.StatusUnauthorized, rawStatus(t, n, "GET /health/ HTTP/1.0\r\n\r\n"))
	status, err := grpcHealth(t, n, "tierq.v1.GroupService")
	require.NoError(t, err)
	require.Equal(t, grpchealth.StatusServing, status)
	_, err = grpcHealth(t, n, "other.Service")
	require.Equal(t, connect.CodeNotFound, connect.CodeOf(err))
	_, err = grpcHealth(t, n, strings.Repeat("x", 2000))
	require.Equal(t, connect.CodeResourceExhausted, connect.CodeOf(err))

	ahead.Store(int64(2 * time.Hour))
	awaitHealth(t, n, http.StatusServiceUnavailable, grpchealth.StatusNotServing)
	ahead.Store(0)
	awaitHealth(t, n, http.StatusOK, grpchealth.StatusServing)

	d.Nodes[1].health.Stop() // as Close does first
	awaitHealth(t, d.Nodes[1], http.StatusServiceUnavailable, grpchealth.StatusNotServing)
	require.NoError(t, d.Nodes[1].stop())
	awaitHealth(t, n, http.StatusOK, grpchealth.StatusServing)
	require.NoError(t, d.Nodes[2].stop())
	awaitHealth(t, n, http.StatusServiceUnavailable, grpchealth.StatusNotServing)
}

// onlyVersion sends every call of reflection to one version of the service.
type onlyVersion struct {
	next    *http.Client
	service string
}

func (v onlyVersion) Do(r *http.Request) (*http.Response, error) {
	r.URL.Path = "/" + v.service + "/ServerReflectionInfo"
	return v.next.Do(r)
}

func TestReflectionDescribesEveryServiceToAnyToken(t *testing.T) {
	fleettest.Run(t, testReflectionDescribesEveryServiceToAnyToken)
}

func testReflectionDescribesEveryServiceToAnyToken(t *testing.T) {
	d, ctx := devFleet(t, wantTokens(t))
	f := &partitionFleet{T: t, d: d, ctx: inTenant(t, ctx, d.Nodes)}
	o := client.Options{Token: operatorToken}
	made, err := f.client(o).CreateToken(ctx, &tierqv1.Token{Tenant: testTenant, Roles: []string{"produce"}})
	require.NoError(t, err)
	known := func() bool { _, ok := d.Nodes[0].access.Bearer(made.Token); return ok }
	fleettest.Await(t, known)
	open := func(token, version string) *grpcreflect.ClientStream {
		conn, base := f.rawHTTP2("Authorization", "Bearer "+token)
		stream := grpcreflect.NewClient(onlyVersion{conn, version}, base, connect.WithGRPC()).NewStream(ctx)
		t.Cleanup(func() { _, _ = stream.Close() })
		return stream
	}
	for _, version := range []string{grpcreflect.ReflectV1ServiceName, grpcreflect.ReflectV1AlphaServiceName} {
		stream := open(made.Token, version)
		names, err := stream.ListServices()
		require.NoError(t, err)
		require.Subset(t, names, []protoreflect.FullName{
			"tierq.v1.QueueService", "tierq.v1.StreamService", "tierq.v1.CheckService", "grpc.health.v1.Health",
		})
		for _, name := range names {
			require.Regexp(t, `^(tierq\.v1|grpc)\.`, name, "the peers' services are not on this port")
			files, err := stream.FileContainingSymbol(name)
			require.NoError(t, err, name)
			require.EqualValues(t, name.Parent(), files[0].GetPackage())
		}
		_, err = open("wrong", version).ListServices()
		require.Equal(t, connect.CodeUnauthenticated, connect.CodeOf(err))
	}
}
