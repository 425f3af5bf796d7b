package node

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/fleettest"
	"github.com/tierq/tierq/node/api"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
)

// plainAnswer has the fields of all answers of plain HTTP that these tests read.
type plainAnswer struct {
	status     int
	header     http.Header
	Name, Text string
	Duplicate  bool
	Results    []struct {
		Warning string
		LeaseMs int `json:"lease_ms"`
	}
	Messages []struct {
		Receipt, Body                string
		Attempt, Partition, Priority int
	}
}

// plainCall posts to /v1/queues/PATH. headers are names and values in turn.
func plainCall(ctx context.Context, n *Node, path, body string, headers ...string) (a plainAnswer, err error) {
	url := "http://" + n.APIAddr().String() + "/v1/queues/" + path
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, url, strings.NewReader(body))
	if err != nil {
		return a, err
	}
	for i := 0; i < len(headers); i += 2 {
		r.Header.Set(headers[i], headers[i+1])
	}
	resp, err := http.DefaultClient.Do(r)
	if err != nil {
		return a, err
	}
	defer resp.Body.Close()
	a.status, a.header = resp.StatusCode, resp.Header
	return a, json.NewDecoder(resp.Body).Decode(&a)
}

// plain makes a call, and repeats it after 503 as a balancer may.
func (f *partitionFleet) plain(node int, path, body string, headers ...string) (a plainAnswer) {
	f.Helper()
	require.EventuallyWithT(f, func(t *assert.CollectT) {
		var err error
		a, err = plainCall(f.ctx, f.d.Nodes[node], path, body, headers...)
		require.NoError(t, err)
		require.NotEqual(t, http.StatusServiceUnavailable, a.status, a.Text)
	}, time.Minute, 10*time.Millisecond)
	return a
}

func (a plainAnswer) require(t *testing.T, status int, name string) plainAnswer {
	t.Helper()
	require.Equal(t, name, a.Name, a.Text)
	require.Equal(t, status, a.status)
	return a
}

func TestPlainHTTPHasTheTokensOfTheAPI(t *testing.T) {
	fleettest.Run(t, testPlainHTTPHasTheTokensOfTheAPI)
}

func testPlainHTTPHasTheTokensOfTheAPI(t *testing.T) {
	d, ctx := devFleet(t, wantTokens(t))
	f := &partitionFleet{T: t, d: d, ctx: inTenant(t, ctx, d.Nodes)}
	o := client.Options{Token: operatorToken}
	f.c = f.client(o)
	f.oneAttempt("q", 1)
	token := func(role string) (uint64, []string) {
		made, err := f.c.CreateToken(ctx, &tierqv1.Token{Tenant: testTenant, Roles: []string{role}})
		require.NoError(t, err)
		known := func() bool { _, ok := d.Nodes[0].access.Bearer(made.Token); return ok }
		fleettest.Await(t, known)
		return made.GetId(), []string{"Authorization", "Bearer " + made.Token}
	}
	_, producer := token("produce")
	consumerID, consumer := token("consume")

	anonymous := f.plain(0, "q/messages", "x").require(t, http.StatusUnauthorized, "NOT_AUTHENTICATED")
	require.Equal(t, "Bearer", anonymous.header.Get("WWW-Authenticate"))
	f.plain(0, "q/messages", "x", consumer...).require(t, http.StatusForbidden, "NOT_PERMITTED")
	for _, path := range []string{"receive", "ack", "nack", "reject", "extend"} {
		f.plain(0, "q/"+path, "", producer...).require(t, http.StatusForbidden, "NOT_PERMITTED")
	}
	for _, header := range [][]string{{"Tierq-Tenant", "default"}, {"Origin", "https://other.example"}} {
		f.plain(0, "q/messages", "x", append(header, producer...)...).require(t, http.StatusForbidden, "NOT_PERMITTED")
	}
	require.EqualValues(t, 8, f.counted("tierq_refusals_total", "NOT_PERMITTED"))
	require.Equal(t, "queue: say which", f.plain(0, "/messages", "x", producer...).Text)

	f.plain(0, "q/messages?dedup_id=1", "order123", producer...).require(t, http.StatusOK, "")
	operator := []string{"Authorization", "Bearer " + operatorToken, "Tierq-Tenant", testTenant}
	require.True(t, f.plain(1, "q/messages?dedup_id=1", "order123", operator...).Duplicate)
	got := f.plain(0, "q/receive?group=g&max=10&wait=20s", "", consumer...).require(t, http.StatusOK, "").Messages
	require.Len(t, got, 1)
	require.Equal(t, "order123", got[0].Body)
	f.plain(0, "q/ack?group=g&receipt=nonsense", "", consumer...).require(t, http.StatusBadRequest, "INVALID_RECEIPT")
	f.plain(0, "q/ack?group=g&receipt="+got[0].Receipt, "", consumer...).require(t, http.StatusOK, "")

	polled := make(chan plainAnswer, 1)
	go func() {
		a, _ := plainCall(ctx, d.Nodes[0], "q/receive?group=g&wait=20s", "", consumer...)
		polled <- a
	}()
	fleettest.Await(t, func() bool {
		groups, err := f.c.ListGroups(f.ctx, "q")
		return err == nil && groups[0].GetWaitingReceives() == 1
	})
	require.NoError(t, f.c.RevokeToken(ctx, consumerID))
	(<-polled).require(t, http.StatusUnauthorized, "AUTH_FAILED")
}

func TestPlainHTTPHasTheQuotasOfTheAPI(t *testing.T) {
	fleettest.Run(t, testPlainHTTPHasTheQuotasOfTheAPI)
}

func testPlainHTTPHasTheQuotasOfTheAPI(t *testing.T) {
	d, ctx := devFleet(t)
	tenant, named := newQuotaTenant(t, d, "plain"), []string{"Tierq-Tenant", "plain"}
	f := &partitionFleet{T: t, d: d, ctx: ctx}
	tenant.put(&tierqv1.Tenant{MaxStreams: new(uint32(1)), PublishRate: 1})
	tenant.create(1, nil, "g")
	foreign := append([]string{"Origin", "https://other.example"}, named...)
	f.plain(0, "q/messages", "x", foreign...).require(t, http.StatusForbidden, "NOT_PERMITTED")

	waiting, hangUp := context.WithCancel(ctx)
	defer hangUp()
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		for waiting.Err() == nil {
			_, _ = plainCall(waiting, d.Nodes[0], "q/receive?group=g&wait=20s", "", named...)
		}
	}()
	tenant.awaitUse("streams", 1)
	tenant.await(func(t *assert.CollectT) { // The first receive has a gap between its polls.
		second, err := plainCall(ctx, d.Nodes[0], "q/receive?group=g&wait=1ms", "", named...)
		require.NoError(t, err)
		require.Equal(t, "MAX_WAITING_PULLS", second.Name)
		require.Equal(t, "1", second.header.Get("Retry-After"))
	})
	hangUp()
	<-ended
	tenant.awaitUse("streams", 0)

	tenant.await(func(t *assert.CollectT) {
		a, err := plainCall(ctx, d.Nodes[0], "q/messages", "x", named...)
		require.NoError(t, err)
		require.Equal(t, http.StatusTooManyRequests, a.status)
		require.Contains(t, a.Text, "--publish-rate")
		require.NotEmpty(t, a.header.Get("Retry-After"))
	})
}

// A balancer sends each call to another host. The queue's homes are on both.
func TestPlainHTTPServesAllPartitionsAtAnyHost(t *testing.T) {
	fleettest.Run(t, testPlainHTTPServesAllPartitionsAtAnyHost)
}

func testPlainHTTPServesAllPartitionsAtAnyHost(t *testing.T) {
	d, ctx := devFleet(t)
	f := &partitionFleet{T: t, d: d, ctx: ctx}
	f.c = f.client(client.Options{})
	post := func(node int, path, body string) plainAnswer {
		return f.plain(node, path, body, "Tierq-Tenant", api.TenantOf(ctx)).require(t, http.StatusOK, "")
	}
	for _, partitions := range []uint32{4, 1} {
		name, left := fmt.Sprint("q", partitions), map[string]bool{}
		f.queue(name, partitions, nil)
		for p := range partitions {
			_, err := f.c.CreateGroup(ctx, &tierqv1.CreateGroupRequest{
				Queue: name, Name: "g", Partition: &p, HomeHost: uint64(1 + p%2),
				Config: &tierqv1.GroupConfig{LeaseMs: 3_600_000},
			})
			require.NoError(t, err)
		}
		for i := range 20 {
			body := fmt.Sprint("order ", i)
			left[body] = true
			post(i%2, fmt.Sprintf("%s/messages?key=%d", name, i), body)
		}
		seen := map[int]bool{}
		for len(left) > 0 {
			var receipts []string
			for _, m := range post(1, name+"/receive?group=g&max=7", "").Messages {
				require.True(t, left[m.Body], "%q came twice", m.Body)
				require.Equal(t, 1, m.Attempt)
				delete(left, m.Body)
				receipts, seen[m.Partition] = append(receipts, m.Receipt), true
			}
			if len(receipts) > 0 {
				body := `{"receipts":["` + strings.Join(receipts, `","`) + `"]}`
				post(0, name+"/extend?group=g&lease=1h", body)
				post(1, name+"/ack?group=g", body)
			}
		}
		require.Len(t, seen, int(partitions))
		fleettest.Await(t, func() bool {
			groups, err := f.c.ListGroups(ctx, name)
			return err == nil && groups[0].GetAcked() == 20
		})
	}
}
