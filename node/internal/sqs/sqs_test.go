package sqs

import (
	"context"
	"fmt"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/internal/faketime"
	"github.com/tierq/tierq/node/internal/sqs/wire"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/code"
)

// Clients and shards keep these values across an upgrade.
func TestGoldenIDs(t *testing.T) {
	at := place{shard: 10_002, address: 7}
	require.Equal(t, "3075dfba-8c49-4196-b9ae-eb98392697c4", at.messageID(catalog.FleetID{1}))
	require.Equal(t, "10002000000000000007", at.sequenceNumber())
	require.Equal(t, "receipt0000000003e8", handle{"receipt", 1000}.String())
	q := target{catalog.Queue{Labels: map[string]string{purgedLabel: "5"}}}
	require.Equal(t, "b87e32d72ffca043eef38406d3c2b1063c88d536", fmt.Sprintf("%x", q.dedupID("group", "id")))
}

func TestOnlyTheNameCounts(t *testing.T) {
	for _, address := range []string{
		"q.fifo", "/q.fifo", "https://sqs.eu-west-1.amazonaws.com/123456789012/q.fifo/", "arn:aws-cn:sqs:r:1:q.fifo",
	} {
		require.Equal(t, "q.fifo", nameIn(address))
	}
}

// No refusal of the queue becomes a success, and each that a client should repeat is one that SDKs repeat.
func TestRefusalsThatPassAreRetried(t *testing.T) {
	c := &call{
		front:   &front{Options: Options{OnRefusal: func(code.Code) {}, Logger: zap.NewNop()}},
		Request: new(wire.Request), http: httptest.NewRequest("POST", "/", nil),
	}
	for kind, codes := range map[wire.Kind][]code.Code{
		wire.ServiceUnavailable: {code.NoLeader, code.NotOwner, code.QuorumLost, code.ReadOnlyDegraded,
			code.ClockSkew},
		wire.RequestThrottled:     {code.QuotaExceeded, code.RateLimited, code.QueueFull, code.StorageHighWatermark},
		wire.UnsupportedOperation: {code.Malformed},
		wire.InternalError:        {code.Internal},
	} {
		for _, refusal := range codes {
			require.Equal(t, kind, c.faultOf(code.New(refusal, "")).Kind, refusal)
		}
	}
}

func TestPersistWaitsOutAFailover(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		// took runs a step that fails for so long.
		took := func(fault func(context.Context) error, lasts time.Duration) (time.Duration, error) {
			began := time.Now()
			err := persist(t.Context(), func(ctx context.Context) error {
				if time.Since(began) >= lasts {
					return nil
				}
				return fault(ctx)
			})
			return time.Since(began).Truncate(time.Second), err
		}
		refuse := func(c code.Code) func(context.Context) error {
			return func(context.Context) error { return code.New(c, "") }
		}
		d, err := took(refuse(code.NoLeader), 3*time.Second)
		require.NoError(t, err)
		require.Equal(t, 3*time.Second, d)
		d, err = took(refuse(code.NoLeader), time.Hour)
		require.True(t, code.Is(err, code.NoLeader))
		require.Equal(t, patience, d)
		d, err = took(refuse(code.Backpressure), 3*time.Second)
		require.NoError(t, err, "a slow wake")
		require.Equal(t, 3*time.Second, d)
		d, err = took(refuse(code.QueueFull), time.Hour)
		require.True(t, code.Is(err, code.QueueFull))
		require.Zero(t, d)
		d, err = took(func(ctx context.Context) error { <-ctx.Done(); return ctx.Err() }, time.Second)
		require.NoError(t, err)
		require.Equal(t, attemptTimeout, d)
	})
}

func TestRememberedReceivesAreBounded(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		r := newRetriedReceives()
		messages := []incoming{{Message: &tierqv1.Message{Body: make([]byte, 1<<20)}}}
		for id := range uint64(40) {
			r.put(attemptKey{queueID: id}, messages)
			r.put(attemptKey{queueID: id}, messages)
		}
		require.Len(t, r.byKey, 31)
		require.Nil(t, r.get(attemptKey{queueID: 8}))
		require.NotNil(t, r.get(attemptKey{queueID: 9}))
		<-time.After(attemptLife)
		require.Nil(t, r.get(attemptKey{queueID: 39}))
		require.Zero(t, r.bytes)
	})
}

func FuzzHandle(f *testing.F) {
	f.Add("receipt0000000003e8")
	f.Fuzz(func(t *testing.T, text string) {
		if h, err := parseHandle(text); err == nil {
			require.True(t, strings.EqualFold(text, h.String()))
		}
	})
}

// A value that is accepted is stored in a form that reads back as itself, and that XML can carry.
func FuzzAttribute(f *testing.F) {
	for _, value := range []string{
		"60", "TRUE", `{"deadLetterTargetArn":"arn:aws:sqs:r:1:q","maxReceiveCount":"3"}`,
		`{"redrivePermission":"byQueue","sourceQueueArns":["a"]}`, `{"Statement":{"Principal":{"AWS":["\uffff"]}}}`,
	} {
		f.Add(value)
	}
	f.Fuzz(func(t *testing.T, value string) {
		for name, a := range attributes {
			if normal, err := a.normal(name, value); err == nil {
				again, err := a.normal(name, normal)
				require.NoError(t, err, name)
				require.Equal(t, normal, again, name)
				require.True(t, isText(normal), name)
			}
		}
	})
}
