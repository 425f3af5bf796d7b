package api

import (
	"context"
	"encoding/json"
	"math"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/fleettest"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/code"
)

// fakeChecks is one of three hosts with a replica. A host with a higher id has a later round and a slower clock.
type fakeChecks struct {
	Backend
	Checks
	self uint64
}

func (f fakeChecks) Fleet() Fleet {
	return Fleet{Self: f.self, Uptime: time.Minute, Hosts: []HostInfo{{ID: 3, Silent: math.MaxInt64}}}
}

func (fakeChecks) Shard(context.Context, string, uint32) (uint64, error) { return 2, nil }

func (f fakeChecks) Status(uint64) *tierqv1.CheckStatusResponse {
	out := &tierqv1.CheckStatusResponse{Last: &tierqv1.CheckRound{Index: f.self, BeganUnixMs: 10 - f.self}}
	for id := uint64(1); id <= 3; id++ {
		out.Replicas = append(out.Replicas, &tierqv1.ReplicaStanding{ReplicaId: id, Host: id, Overdue: id == f.self})
	}
	return out
}

func (fakeChecks) Diff(context.Context, uint64) (*tierqv1.ShardDiffResponse, error) {
	key := &tierqv1.KeyDifference{Sides: slices.Repeat([]*tierqv1.KeySide{{Text: strings.Repeat("x", 1024)}}, 5)}
	return &tierqv1.ShardDiffResponse{Differences: slices.Repeat([]*tierqv1.KeyDifference{key}, maxDiffKeys)}, nil
}

func (f fakeChecks) Release(_, host uint64) error {
	if host != f.self {
		return &ElsewhereError{Host: host, Cause: code.New(code.NotReplica, "")}
	}
	return nil
}

// serveChecks returns host 1. Host 3 lacks the service, as the first release does.
func serveChecks(t *testing.T) *httptest.Server {
	one, two := fakeChecks{self: 1}, fakeChecks{self: 2}
	peer := serve(t, Options{Backend: two, Checks: two})
	bases := map[uint64]string{2: peer.URL, 3: peer.URL + "/older"}
	return serve(t, Options{Backend: one, Checks: one, Forward: func(host uint64) (*http.Client, string) {
		return peer.Client(), bases[host]
	}})
}

func TestCheckStatusAsksEachHost(t *testing.T) { fleettest.Run(t, testCheckStatusAsksEachHost) }

func testCheckStatusAsksEachHost(t *testing.T) {
	_, out := post(t, serveChecks(t), "CheckService/CheckStatus", `{}`)
	got, err := json.Marshal(out)
	require.NoError(t, err)
	require.JSONEq(t, `{"last":{"index":"2","beganUnixMs":"8"},"replicas":[
		{"replicaId":"1","host":"1","overdue":true},{"replicaId":"2","host":"2","overdue":true},
		{"replicaId":"3","host":"3","error":"host 3 runs an older version, which does not compare replicas"}]}`,
		string(got))
}

func TestReleaseGoesToTheReplicasHost(t *testing.T) {
	fleettest.Run(t, testReleaseGoesToTheReplicasHost)
}

func testReleaseGoesToTheReplicasHost(t *testing.T) {
	s := serveChecks(t)
	status, _ := post(t, s, "CheckService/ReleaseReplica", `{"host":2}`)
	require.Equal(t, http.StatusOK, status)
	_, out := post(t, s, "CheckService/ReleaseReplica", `{"host":3}`)
	require.Contains(t, out["message"], "host 3 runs an older version")
}

func TestShardDiffIsBounded(t *testing.T) { fleettest.Run(t, testShardDiffIsBounded) }

func testShardDiffIsBounded(t *testing.T) {
	s := serveChecks(t)
	_, out := post(t, s, "CheckService/ShardDiff", `{}`)
	require.Len(t, out["differences"], defaultDiffKeys)
	_, out = post(t, s, "CheckService/ShardDiff", `{"limit":1000}`)
	require.EqualValues(t, maxDiffKeys-len(out["differences"].([]any)), out["omitted"])
	encoded, err := json.Marshal(out)
	require.NoError(t, err)
	require.Less(t, len(encoded), 4<<20)
}

func TestCheckCallsRefuseBadInput(t *testing.T) { fleettest.Run(t, testCheckCallsRefuseBadInput) }

func testCheckCallsRefuseBadInput(t *testing.T) {
	s := serve(t, Options{Backend: &fakeBackend{}})
	for _, c := range []struct{ call, body, want string }{
		{"AwaitCheck", `{"roundId":1}`, "host: missing"},
		{"AwaitCheck", `{"host":1}`, "round_id: missing"},
		{"AwaitCheck", `{"host":1,"roundId":1,"waitMs":20001}`, "use 0 to 20000"},
		{"ShardDiff", `{"limit":1001}`, "use 1 to 1000"},
		{"ReleaseReplica", `{}`, "host: missing"},
	} {
		status, out := post(t, s, "CheckService/"+c.call, c.body)
		require.Equal(t, http.StatusBadRequest, status)
		require.Contains(t, out["message"], c.want)
	}
}

func TestANeverHeardHostIsSilentSinceTheStart(t *testing.T) {
	fleettest.Run(t, testANeverHeardHostIsSilentSinceTheStart)
}

func testANeverHeardHostIsSilentSinceTheStart(t *testing.T) {
	_, out := post(t, serveChecks(t), "StatusService/FleetStatus", `{}`)
	require.Equal(t, []any{map[string]any{"id": "3", "silentMs": "60000"}}, out["hosts"])
}
