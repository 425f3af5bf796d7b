package node

import (
	"io"
	"net/http"
	"net/http/httptrace"
	"strings"
	"testing"
	"time"

	"connectrpc.com/connect"
	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/fleettest"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/api/tierq/v1/tierqv1connect"
	"github.com/tierq/tierq/queue/client"
)

// signer returns a client with a new SQS token, and the token's id.
func (s sqsClient) signer(tenant, role string) (sqsClient, uint64) {
	made, err := s.c.CreateToken(s.ctx, &tierqv1.Token{Tenant: tenant, Roles: []string{role}, Sqs: true})
	require.NoError(s, err)
	for _, n := range s.d.Nodes[:2] {
		known := func() bool { _, _, ok := n.access.Signer(made.AccessKeyId); return ok }
		fleettest.Await(s, known)
	}
	s.key, s.secret = made.AccessKeyId, made.SecretAccessKey
	return s, made.Id
}

func TestSQSSignaturesRolesAndTenants(t *testing.T) {
	fleettest.Run(t, testSQSSignaturesRolesAndTenants)
}

func testSQSSignaturesRolesAndTenants(t *testing.T) {
	s := sqsFleet(t, wantTokens(t), func(c *Config) { c.SQS.URL = "https://sqs.example/" })
	s.ctx = inTenant(t, s.ctx, s.d.Nodes)
	admin, _ := s.signer(testTenant, "admin")
	producer, _ := s.signer(testTenant, "produce")
	consumer, consumerID := s.signer(testTenant, "consume")
	stranger, _ := s.signer("default", "admin")

	url := admin.create("q", nil)
	require.Regexp(t, `^https://sqs\.example/0+[1-9][0-9]*/q$`, url)
	require.Regexp(t, `^arn:aws:sqs:eu-west-1:[0-9]{12}:q$`,
		admin.call("GetQueueAttributes", url, members{"AttributeNames": []string{"QueueArn"}}).Attributes["QueueArn"])
	message := members{"QueueUrl": url, "MessageBody": "x"}
	for _, p := range []sqsClient{producer, producer.other()} {
		for code, change := range map[string]func(*sqsClient){
			"MissingAuthenticationToken": func(c *sqsClient) { c.key = "" },
			"InvalidClientTokenId":       func(c *sqsClient) { c.key = "AKIDEXAMPLE" },
			"SignatureDoesNotMatch":      func(c *sqsClient) { c.secret = consumer.secret },
			"SignatureDoesNotMatch ":     func(c *sqsClient) { c.signedAt = time.Now().Add(-16 * time.Minute) },
			"AccessDenied":               func(c *sqsClient) { c.key, c.secret = consumer.key, consumer.secret },
			"MissingAuthenticationToken ": func(c *sqsClient) {
				c.key, c.header = "", http.Header{"Authorization": {"Bearer " + operatorToken}}
			},
		} {
			c := p
			change(&c)
			s.requireFault(c.try("SendMessage", message), http.StatusForbidden, strings.TrimSpace(code))
		}
		body := p.encode("SendMessage", message)
		changed := p.request(s.ctx, "SendMessage", body)
		changed.Body = io.NopCloser(strings.NewReader(strings.Replace(body, "x", "y", 1)))
		a, err := p.do(changed)
		require.NoError(t, err)
		s.requireFault(a, http.StatusForbidden, "SignatureDoesNotMatch")
		for _, action := range []string{"ReceiveMessage", "DeleteMessage", "PurgeQueue", "TagQueue", "DeleteQueue"} {
			s.requireFault(p.try(action, message), http.StatusForbidden, "AccessDenied")
		}
	}
	sts := admin.other()
	sts.service = "sts"
	refusal := sts.try("GetCallerIdentity", nil)
	s.requireFault(refusal, http.StatusBadRequest, "InvalidAction")
	require.Contains(t, refusal.Message, "serves only SQS")
	s.requireFault(sts.try("SendMessage", message), http.StatusBadRequest, "InvalidAction")

	stranger.header = http.Header{"Tierq-Tenant": {testTenant}}
	s.requireFault(stranger.try("SendMessage", message), 400, "AWS.SimpleQueueService.NonExistentQueue")
	require.Empty(t, stranger.call("ListQueues", "", nil).QueueURLs)
	admin.counts(url, 0, 0, 0)

	producer.other().send("https://sqs.eu-west-1.amazonaws.com/123456789012/q", "one")
	consumer.other().remove(url, consumer.receive(url, 1)...)

	// A poll whose token is revoked gets no message, and costs the message nothing.
	o := client.Options{Token: operatorToken}
	s.c = s.client(o)
	polled := consumer.pollLater(s.ctx, "q")
	require.NoError(t, s.c.RevokeToken(s.ctx, consumerID))
	gone := func() bool { _, _, ok := s.d.Nodes[0].access.Signer(consumer.key); return !ok }
	fleettest.Await(t, gone)
	producer.send(url, "two")
	s.requireFault(<-polled, http.StatusForbidden, "InvalidClientTokenId")
	require.Equal(t, "1", admin.receive(url, 1)[0].Attributes["ApproximateReceiveCount"])
}

// One connection carries Connect, gRPC, plain HTTP and both protocols of SQS.
func testSQSSharesAConnection(s sqsClient) {
	s.http, _ = s.rawHTTP2("X-Test", "1")
	connections := map[string]bool{}
	s.ctx = httptrace.WithClientTrace(s.ctx, &httptrace.ClientTrace{
		GotConn: func(c httptrace.GotConnInfo) { connections[c.Conn.LocalAddr().String()] = true },
	})
	query := s
	query.query = true
	s.create("shared", nil)
	for _, options := range [][]connect.ClientOption{nil, {connect.WithGRPC()}} {
		req := connect.NewRequest(
			&tierqv1.PublishRequest{Queue: "shared", Messages: []*tierqv1.OutMessage{{Body: []byte("native")}}})
		req.Header().Set("X-Amz-Target", "AmazonSQS.PurgeQueue")
		_, err := tierqv1connect.NewQueueServiceClient(s.http, s.base(), options...).Publish(s.ctx, req)
		require.NoError(s, err)
		s.send("shared", "json")
		query.send("shared", "query")
	}
	for path, status := range map[string]int{"/v1/queues/shared/messages": 200, "/elsewhere": 404} {
		body := map[int]string{200: "Action=PurgeQueue", 404: "a=b"}[status]
		r := query.request(s.ctx, "", body)
		r.URL.Path = path
		resp, err := s.http.Do(r)
		require.NoError(s, err)
		require.NoError(s, resp.Body.Close())
		require.Equal(s, status, resp.StatusCode)
		require.Empty(s, resp.Header.Get("x-amzn-RequestId"))
	}
	require.ElementsMatch(s, []string{"native", "json", "query", "native", "json", "query", "Action=PurgeQueue"},
		bodiesOf(s.receive("shared", 7)))
	require.Len(s, connections, 1)
}

func TestSQSConfigIsChecked(t *testing.T) {
	for _, url := range []string{"sqs.example", "ftp://a", "https://", "https://u:p@a", "https://a?b", "https://a/<"} {
		require.ErrorContains(t, SQSConfig{URL: url}.problems()[0], "sqs.url", url)
	}
	require.ErrorContains(t, SQSConfig{FIFOPartitions: 65}.problems()[0], "sqs.fifo_partitions")
	require.Empty(t, SQSConfig{URL: "http://[::1]:80/sqs/", FIFOPartitions: 64}.problems())
}
