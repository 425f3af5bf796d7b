package node

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/fleettest"
	"github.com/tierq/tierq/internal/issuertest"
	"github.com/tierq/tierq/node/api"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

// trail returns the records of the queue "trail", and their text.
func (b bearer) trail() (records []api.TrailRecord, text string) {
	var page struct{ Messages []struct{ Body []byte } }
	answer := b.must("Browse", members{"queue": "trail", "partition": 0, "limit": 1000})
	require.NoError(b, json.Unmarshal([]byte(answer[len("200 "):]), &page))
	for _, m := range page.Messages {
		var r api.TrailRecord
		require.NoError(b, json.Unmarshal(m.Body, &r))
		records, text = append(records, r), text+string(m.Body)+"\n"
	}
	return records, text
}

func TestTrail(t *testing.T) { fleettest.Run(t, testTrail) }

func testTrail(t *testing.T) {
	issuer := issuertest.Start(t)
	trust := trustIssuer(t, issuer, IssuerRule{Claim: "sub", Value: "*", Tenant: testTenant, Role: "admin"})
	s := sqsFleet(t, func(c *Config) {
		trust(c)
		c.Trail = TrailConfig{Tenant: "default", Queue: "trail", Required: true}
	})
	s.ctx = inTenant(t, s.ctx, s.d.Nodes)
	admin := s.bearer(&tierqv1.Token{Name: "deploy", Grants: []string{"admin:q"}})
	operator, person := admin, admin
	operator.token, person.token, person.node = operatorToken, issuer.Token(time.Hour, nil), 1
	require.NotContains(t, admin.must("Overview", nil), "trail")
	require.Contains(t, operator.must("Overview", nil), `"trail"`)

	// The trail is missing, and then full. Only the token of the file mends it.
	options := members{"mode": "QUEUE_MODE_LOG", "ordering": "ORDERING_KEY", "max_messages": 1, "retain_ms": 1e9}
	operator.must("CreateQueue", members{"name": "trail", "partitions": 2, "options": options})
	s.requireFault(admin.try("CreateQueue", members{"QueueName": "q"}), 503, "ServiceUnavailable")
	require.Empty(t, admin.call("ListQueues", "", nil).QueueURLs)
	operator.must("ConfigureQueue",
		members{"queue": "trail", "options": with(options, "max_messages", 999, "version", 1)})

	const body = "confidential"
	admin.must("CreateQueue", members{"name": "q", "partitions": 3})
	admin.must("Ack", members{"queue": "q", "receipts": []string{admin.lease("q")}, "forward": true})
	headers := []members{{"name": "h", "value": []byte(body)}}
	admin.must("PutSchedule",
		members{"queue": "q", "name": "s", "spec": members{"cron": "0 0 1 1 *", "body_text": body, "headers": headers}})
	admin.must("ActOnMessages", members{"queue": "q", "act": "ACT_REMOVE", "query": members{"text": body}})
	for range 2 { // The repeat only reads.
		admin.must("EnsureQueue", members{"name": "q", "options": members{"max_messages": 99}})
		admin.must("EnsureGroup", members{"queue": "q", "name": "g"})
	}
	admin.must("CancelJob", members{"id": "q/0/1"})
	admin.rpc("EnsureQueue", members{"name": "foreign"})
	admin.must("ListHolds", members{"queue": "q"})
	admin.must("LiftHolds", members{"queue": "q", "whole_group": true})
	admin.must("PurgeDeadLetters", members{"queue": "q", "dry_run": true})
	admin.must("ChangeLayout", members{"queue": "q"})
	admin.call("PurgeQueue", "q", members{"MessageBody": body})
	person.must("PurgeQueue", members{"queue": "q", "all": true})
	person.rpc("DeleteQueue", members{"name": "absent"})
	admin.rpc("DeleteQueue", members{"name": "foreign"})
	admin.rpc("ListTokens", nil)
	admin.rpc("ListMovedLetters", members{"queue": "q", "letters": members{"dead_letter_queue": "foreign"}})
	join := textField(operator.must("CreateJoinToken", nil), "token")
	forger := admin
	forger.secret, forger.token = "wrong", "wrong"
	forger.try("DeleteQueue", members{"QueueUrl": "q"})
	forger.post("/v1/queues/q/messages", "text/plain", []byte(body))
	forger.post("/"+operatorToken, "text/plain", nil)

	require.EventuallyWithT(t, func(t *assert.CollectT) {
		records, _ := operator.trail()
		var got []string
		var maker uint64 // The Go client chooses its host.
		for i, r := range records {
			intent := func(o api.TrailRecord) bool { return o.ID == r.ID && o.Kind == api.TrailIntent }
			require.Equal(t, r.Kind == api.TrailOutcome, slices.ContainsFunc(records[:i], intent))
			require.Contains(t, r.Remote, "127.0.0.1:")
			if r.Call == "CreateToken" && r.Code == "OK" {
				maker = r.Host
			}
			if r.Kind != api.TrailIntent && !passingRefusal.MatchString("5"+r.Code) {
				line := fmt.Sprintln(r.Host, r.Caller.TokenName, r.Caller.Subject, r.Tenant+"/"+r.Queue, r.Call, r.Code)
				got = append(got, strings.ReplaceAll(strings.Join(strings.Fields(line), " "), testTenant, "T"))
			}
		}
		require.ElementsMatch(t, []string{
			fmt.Sprint(maker, " T/ CreateToken OK"), "1 / CreateJoinToken OK",
			"1 default/trail CreateQueue OK", "1 default/trail ConfigureQueue OK",
			"1 deploy T/q CreateQueue OK", "1 deploy T/q PutSchedule OK", "1 deploy T/q ActOnMessages OK",
			"1 deploy T/q sqs:PurgeQueue OK", "2 worker T/q PurgeQueue OK", "1 deploy T/q LiftHolds OK",
			"1 deploy T/q ConfigureQueue OK", "1 deploy T/q CreateGroup OK", "1 deploy T/q CancelJob OK",
			"1 deploy T/foreign EnsureQueue NOT_PERMITTED",
			"2 worker T/absent DeleteQueue UNKNOWN_QUEUE",
			"1 deploy T/foreign DeleteQueue NOT_PERMITTED", "1 deploy T/ ListTokens NOT_PERMITTED",
			"1 / sqs:DeleteQueue AUTH_FAILED", "1 / Publish AUTH_FAILED", "1 deploy T/q ListMovedLetters NOT_PERMITTED",
		}, got)
	}, time.Minute, 50*time.Millisecond)
	_, text := operator.trail()
	require.Contains(t, text, fmt.Sprintf(`"result":{"id":%d}`, admin.id))
	require.Contains(t, text, `"request":{"all":true,"queue":"q"}`)
	require.Contains(t, text, `"request":{"id":"q/0/1"},"result":{"outcome":"CANCEL_OUTCOME_CANCELLED"}`)
	for _, secret := range []string{
		body, base64.StdEncoding.EncodeToString([]byte(body)),
		operatorToken, admin.token, admin.secret, person.token, join,
	} {
		require.NotContains(t, text, secret)
	}
}

func TestTrailInTheFile(t *testing.T) {
	for text, want := range map[string]string{
		"{queue: trail}": "line 2: trail.tenant:",
		"{tenant: ops}":  "line 2: trail.queue:",
		"{tenant: ops, queue: trail, required: true}": "line 2: trail.required: set auth.required",
	} {
		_, err := ParseConfig([]byte("single: true\ntrail: " + text))
		require.ErrorContains(t, err, want)
	}
}
