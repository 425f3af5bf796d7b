package api

import (
	"net/http"
	"strings"
	"testing"

	"connectrpc.com/connect"
	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/fleettest"
	"github.com/tierq/tierq/queue/code"
)

// refusingWith returns what a gRPC client and curl get for a publish that fails with e.
func refusingWith(t *testing.T, e *code.Error) (connect.Code, int) {
	s := serve(t, Options{Backend: &slowBackend{publish: func(Publish) (PublishReply, error) {
		return PublishReply{}, e
	}}})
	defer s.Close()
	err := publishVia(s.Client(), s.URL, publishOf("q", 1), connect.WithGRPC())
	require.EqualValues(t, e.Code, wireDetail(t, err).GetCode())
	return connect.CodeOf(err), publishJSON(t, s, "{}").status
}

// The manual's table is made from Error.Status.
func TestClientsGetTheStatusesOfTheManual(t *testing.T) {
	fleettest.Run(t, testClientsGetTheStatusesOfTheManual)
}

func testClientsGetTheStatusesOfTheManual(t *testing.T) {
	for _, info := range code.All() {
		for _, e := range []*code.Error{code.New(info.Code, ""), code.Maybe(info.Code, nil, "")} {
			grpc, status := refusingWith(t, e)
			require.Equal(t, e.Status().String(), strings.ToUpper(grpc.String()), info.Name)
			require.Equal(t, e.Status().HTTP(), status, info.Name)
			if e.Effect == code.EffectMaybe {
				require.Contains(t, []int{http.StatusInternalServerError, http.StatusGatewayTimeout}, status, info.Name)
			}
		}
	}
}

// The manual names these statuses as misleading. Released programs may depend on them all the same.
func TestReleasedStatusesStay(t *testing.T) { fleettest.Run(t, testReleasedStatusesStay) }

func testReleasedStatusesStay(t *testing.T) {
	for want, codes := range map[connect.Code][]code.Code{
		connect.CodeUnavailable:        {code.NoLeader, code.ShuttingDown},
		connect.CodeFailedPrecondition: {code.NotOwner, code.MutationFenced, code.StaleLeader, code.ClockSkew},
		connect.CodeInvalidArgument: {
			code.ExpectedLastAddress, code.QueueRetired, code.DeadExporting, code.ReplicaNeeded, code.NoPlacement,
		},
	} {
		for _, c := range codes {
			got, _ := refusingWith(t, code.New(c, ""))
			require.Equal(t, want, got, c.String())
		}
	}
}
