package node

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/fleettest"
	"github.com/tierq/tierq/queue/certs"
	"github.com/tierq/tierq/queue/certs/certstest"
	"github.com/tierq/tierq/queue/client"
)

// Every port has TLS, and hosts and clients have a CA each. The callers use host 1, and the homes are at host 2.
func TestForwardingOverTLS(t *testing.T) { fleettest.Run(t, testForwardingOverTLS) }

func testForwardingOverTLS(t *testing.T) {
	hosts, clients := certstest.NewCA(t, "hosts"), certstest.NewCA(t, "clients")
	d, ctx := devFleet(t, func(c *Config) {
		c.TLS, c.TLSRequireHostIDs = &TLSFiles{}, true
		c.TLS.Cert, c.TLS.Key, c.TLS.CA = hosts.Files(t.TempDir(), time.Hour, "127.0.0.1", "tierq:///"+itoa(c.Host))
		if c.Self().Role == RoleFull {
			c.APITLS = &TLSFiles{}
			c.APITLS.Cert, c.APITLS.Key, c.APITLS.CA = clients.Files(t.TempDir(), time.Hour, "127.0.0.1")
		}
	})
	var files certs.Files
	files.Cert, files.Key, files.CA = clients.Files(t.TempDir(), time.Hour)
	store, err := certs.Open(certs.Options{Files: files})
	require.NoError(t, err)

	for name, run := range map[string]func(*partitionFleet, string, *certs.Store){
		"plain":  testPlainHTTPOverTLS,
		"stream": testForwardedStreamOverTLS,
	} {
		t.Run(name, func(t *testing.T) {
			f, o := &partitionFleet{T: t, d: d, ctx: ctx}, client.Options{TLS: store}
			f.c = f.client(o)
			f.queue(name, 1, nil)
			f.groupAt(name, 2)
			run(f, name, store)
			fleettest.Await(t, func() bool {
				groups, err := f.c.ListGroups(ctx, name)
				return err == nil && groups[0].GetAcked() == 1
			})
		})
	}
}

// httpsOfHostOne returns a client that presents a certificate, and reaches host 1 alone.
func (f *partitionFleet) httpsOfHostOne(config *tls.Config) *http.Client {
	transport := &http.Transport{TLSClientConfig: config, ForceAttemptHTTP2: true, DialContext: f.dialHostOne}
	f.Cleanup(transport.CloseIdleConnections)
	return &http.Client{Transport: transport}
}

func testPlainHTTPOverTLS(f *partitionFleet, queue string, store *certs.Store) {
	https := f.httpsOfHostOne(store.Client("127.0.0.1"))
	post := func(path, body string) (a plainAnswer) {
		url := "https://" + f.d.Nodes[0].APIAddr().String() + "/v1/queues/" + queue + path
		require.EventuallyWithT(f, func(t *assert.CollectT) { // A new queue may still lack its leader.
			resp, err := https.Post(url, "text/plain", strings.NewReader(body))
			require.NoError(t, err)
			defer resp.Body.Close()
			require.NoError(t, json.NewDecoder(resp.Body).Decode(&a))
			require.Equal(t, http.StatusOK, resp.StatusCode, a.Text)
		}, time.Minute, 10*time.Millisecond)
		return a
	}
	post("/messages?dedup_id=1", "order123")
	var got plainAnswer
	for len(got.Messages) == 0 && f.ctx.Err() == nil {
		got = post("/receive?group=g&wait=1s", "")
	}
	require.Len(f, got.Messages, 1)
	require.Equal(f, "order123", got.Messages[0].Body)
	post("/ack?group=g&receipt="+got.Messages[0].Receipt, "")
}

func testForwardedStreamOverTLS(f *partitionFleet, queue string, store *certs.Store) {
	f.publishEmpty(queue, 1)
	o := client.Options{Addrs: []string{f.d.Nodes[0].APIAddr().String()}, TLS: store, Forward: true}
	o.HTTPClient = f.httpsOfHostOne(store.Client("127.0.0.1"))
	c, err := client.New(o)
	require.NoError(f, err)
	f.Cleanup(func() { _ = c.Close(context.Background()) })
	ctx, stop := context.WithCancel(f.ctx)
	defer stop()
	require.NoError(f, c.Consume(ctx, queue, "g", func(context.Context, *client.Delivery) error {
		stop()
		return nil
	}, client.ConsumeOptions{}))
}
