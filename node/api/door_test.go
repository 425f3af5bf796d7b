package api

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"path"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	"github.com/tierq/tierq/internal/faketime"
	"github.com/tierq/tierq/internal/fleettest"
	"github.com/tierq/tierq/node/internal/apierror"
	"github.com/tierq/tierq/queue/code"
)

// everyTenant has each name, with id 7.
type everyTenant struct{}

func (everyTenant) Resolve(context.Context, string) (uint64, error) { return 7, nil }
func (everyTenant) Exists(string, uint64) bool                      { return true }

func TestEveryLastingCallEndsWithinFiveSeconds(t *testing.T) {
	var procedures []string
	protoregistry.GlobalFiles.RangeFilesByPackage("tierq.v1", func(file protoreflect.FileDescriptor) bool {
		for i := range file.Services().Len() {
			service := file.Services().Get(i)
			for j := range service.Methods().Len() {
				m := service.Methods().Get(j)
				if m.IsStreamingClient() || m.IsStreamingServer() || m.Input().Fields().ByName("wait_ms") != nil {
					procedures = append(procedures, fmt.Sprintf("/%s/%s", service.FullName(), m.Name()))
				}
			}
		}
		return true
	})
	require.Len(t, procedures, len(lasting))
	for _, procedure := range procedures {
		faketime.Test(t, func(t *testing.T) {
			var revoked atomic.Bool
			door := Door{Tenants: everyTenant{}, OnRefusal: func(code.Code) {}, Bearers: func(string) (Caller, bool) {
				return Caller{Tenant: "acme", Roles: RoleOperator}, !revoked.Load()
			}}
			r := httptest.NewRequest(http.MethodPost, procedure, nil)
			r.Header.Set("Authorization", "Bearer x")
			door.Guard(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
				<-time.After(time.Hour + time.Millisecond)
				require.NoError(t, r.Context().Err())
				revoked.Store(true)
				<-time.After(5*time.Second - lastWordTimeout)
				require.ErrorContains(t, orDismissal(r.Context(), nil), "AUTH_FAILED", procedure)
			})).ServeHTTP(httptest.NewRecorder(), r)
			require.True(t, revoked.Load())
		})
	}
}

func TestExpiryEndsEveryLastingCallButABackup(t *testing.T) {
	for procedure := range lasting {
		faketime.Test(t, func(t *testing.T) {
			b := Bearer{Caller: Caller{Roles: RoleOperator}, Expires: time.Now().Add(time.Hour + time.Millisecond)}
			door := Door{Tenants: everyTenant{}, OnRefusal: func(code.Code) {}}
			door.Tokens = func(string) (Bearer, bool) { return b, true }
			r := httptest.NewRequest(http.MethodPost, procedure, nil)
			r.Header.Set("Authorization", "Bearer x")
			door.Guard(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
				<-time.After(time.Hour)
				require.NoError(t, r.Context().Err())
				<-time.After(2*time.Second - dismissalGrace)
				ended := code.Is(context.Cause(r.Context()), code.TokenExpired)
				require.Equal(t, path.Base(procedure) != "SaveShard", ended, procedure)
			})).ServeHTTP(httptest.NewRecorder(), r)
			require.NotNil(t, b.Expired(time.Now()), "the handler has run")
		})
	}
}

func TestTenantIDIsForwarded(t *testing.T) { fleettest.Run(t, testTenantIDIsForwarded) }

func testTenantIDIsForwarded(t *testing.T) {
	mux := http.NewServeMux()
	Forwarded(mux).Handle("/", http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Seen", fmt.Sprint(TenantOf(r.Context()), TenantIDOf(r.Context())))
	}))
	peer := fleettest.Start(fleettest.NewServer(t, mux))
	defer peer.Close()
	c, base := ForwardTenant(func(uint64) (*http.Client, string) { return peer.Client(), peer.URL })(2)
	r, err := http.NewRequestWithContext(WithTenantID(t.Context(), "acme", 7), http.MethodGet, base, nil)
	require.NoError(t, err)
	answer, err := c.Do(r)
	require.NoError(t, err)
	require.NoError(t, answer.Body.Close())
	require.Equal(t, "acme7", answer.Header.Get("Seen"))
}

// refusingSettles refuses a whole settle, or its one receipt.
type refusingSettles struct {
	unknownQueues
	whole, one error
}

func (b refusingSettles) Settle(context.Context, Settle) ([]SettleResult, error) {
	return []SettleResult{{Err: b.one}}, b.whole
}

func TestFailedGiveBackIsReported(t *testing.T) {
	for b, want := range map[refusingSettles][]string{
		{}: nil,
		{one: code.New(code.UnknownDelivery, "")}: nil,
		{one: code.New(code.QuorumLost, "")}:      {"acme/q QUORUM_LOST"},
		{whole: code.New(code.NoLeader, "")}:      {"acme/q NO_LEADER"},
	} {
		var got []string
		s := NewServer(Options{Backend: b, OnFailure: func(ctx context.Context, queue string, err error) {
			got = append(got, fmt.Sprintf("%s/%s %v", TenantOf(ctx), queue, apierror.Of(err).Code))
		}})
		release := Settle{Kind: SettleRelease, Queue: "q", Receipts: []string{"r"}}
		groupService{s}.settleUnasked(WithTenant(t.Context(), "acme"), release)
		require.Equal(t, want, got)
	}
}

// movingHome refuses the first settles, as a new home does that has not applied the move yet.
type movingHome struct {
	unknownQueues
	calls int
}

func (b *movingHome) Settle(context.Context, Settle) ([]SettleResult, error) {
	switch b.calls++; b.calls {
	case 1:
		return nil, code.New(code.NotOwner, "")
	case 2:
		return []SettleResult{{Err: code.New(code.NotOwner, "")}}, nil
	}
	return []SettleResult{{}}, nil
}

func TestGiveBackFollowsAMove(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		peer := func(uint64) (*http.Client, string) { return nil, "" }
		for _, o := range []Options{{Forward: peer}, {ForwardReleases: peer}} {
			b := &movingHome{}
			o.Backend = b
			groupService{NewServer(o)}.settleUnasked(t.Context(), Settle{Kind: SettleRelease, Receipts: []string{"r"}})
			require.Equal(t, 3, b.calls)
		}
	})
}
