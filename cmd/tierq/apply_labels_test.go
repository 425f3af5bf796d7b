package main

import (
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"

	"github.com/tierq/tierq/host/freeport"
	"github.com/tierq/tierq/internal/fleettest"
	"github.com/tierq/tierq/internal/network"
	"github.com/tierq/tierq/node"
)

// openSingle opens a single server that wants no tokens.
func openSingle(t *testing.T) *tokenFleet {
	f := &tokenFleet{t: t, dir: t.TempDir(), api: freeport.For(t)}
	require.NoError(t, os.WriteFile(f.path("operator"), []byte(node.NewOperatorToken()), 0o600))
	self := node.HostConfig{API: f.api, Raft: freeport.For(t), Peer: freeport.For(t)}
	n, err := node.Open(node.Config{Single: true, Data: f.path("data"), Admin: "off", Hosts: []node.HostConfig{self}},
		node.Listeners{}, zap.NewNop())
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, n.Close()) })
	require.NoError(t, n.AwaitReady(t.Context()))
	return f
}

// sqs makes an action that must succeed. Each parameter is NAME=VALUE.
func (f *tokenFleet) sqs(action, queue string, parameters ...string) string {
	f.t.Helper()
	form := url.Values{"Action": {action}, "QueueName": {queue}, "QueueUrl": {queue}}
	for _, p := range parameters {
		name, value, _ := strings.Cut(p, "=")
		form.Set(name, value)
	}
	transport := &http.Transport{DialContext: network.DialHTTP, DisableKeepAlives: true}
	resp, err := (&http.Client{Transport: transport}).PostForm("http://"+f.api, form)
	require.NoError(f.t, err)
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	require.NoError(f.t, err)
	require.Equal(f.t, http.StatusOK, resp.StatusCode, "%s", body)
	return string(body)
}

func sqsAttributes(pairs ...string) (parameters []string) {
	for i, pair := range pairs {
		name, value, _ := strings.Cut(pair, "=")
		parameters = append(parameters,
			fmt.Sprintf("Attribute.%d.Name=%s", i+1, name), fmt.Sprintf("Attribute.%d.Value=%s", i+1, value))
	}
	return parameters
}

// sqsDefinition returns what SQS says of a queue, without its counts and the time of its last change.
func (f *tokenFleet) sqsDefinition(queue string) string {
	all := f.sqs("GetQueueAttributes", queue, "AttributeName.1=All") + f.sqs("ListQueueTags", queue)
	passing := regexp.MustCompile(`<RequestId>[^<]*|(LastModified|Approximate)\w+</Name><Value>\d+`)
	return passing.ReplaceAllString(all, "")
}

func TestExportAndApplyCarryLabels(t *testing.T) { fleettest.Run(t, testExportAndApplyCarryLabels) }

func testExportAndApplyCarryLabels(t *testing.T) {
	one, two := openSingle(t), openSingle(t)
	const q = "jobs.fifo"
	one.sqs("CreateQueue", "dead.fifo", sqsAttributes("FifoQueue=true")...)
	one.sqs("CreateQueue", q, append(sqsAttributes("FifoQueue=true", "ContentBasedDeduplication=true", "DelaySeconds=5",
		"ReceiveMessageWaitTimeSeconds=7", "VisibilityTimeout=9", "MessageRetentionPeriod=600",
		`RedrivePolicy={"deadLetterTargetArn":"arn:aws:sqs:eu-west-1:123456789012:dead.fifo","maxReceiveCount":3}`,
		`Policy={"Statement":[{"Resource":"${aws:username} $${x}"}]}`),
		"Tag.1.Key=team", "Tag.1.Value=null", "Tag.2.Key=a: ${b}", "Tag.2.Value=",
		"Tag.3.Key=c", "Tag.3.Value= x\ny ")...)
	one.sqs("PurgeQueue", q)

	exported := one.export()
	require.NotRegexp(t, "purged|LastModified", exported)
	two.apply(exported)
	require.Equal(t, one.sqsDefinition(q), two.sqsDefinition(q))
	require.Equal(t, exported, two.export())
	two.sqs("SendMessage", q, "MessageBody=m", "MessageGroupId=g")
	for _, same := range []string{exported, one.export("--short"), one.export("--json")} {
		require.Equal(t, "0 created, 0 changed, 4 unchanged\n", one.apply(same))
	}

	one.sqs("SetQueueAttributes", q, sqsAttributes("DelaySeconds=6")...)
	one.sqs("TagQueue", q, "Tag.1.Key=late", "Tag.1.Value=")
	require.Equal(t, "0 created, 0 changed, 1 unchanged\n", one.apply("queues: {name: jobs.fifo}"))
	require.Equal(t, `change queue jobs.fifo
  label "sqs.DelaySeconds": "6" → "5"
  label "sqs.tag.late": "" → none
0 created, 1 changed, 3 unchanged
`, one.apply(exported))
	require.Equal(t, two.sqsDefinition(q), one.sqsDefinition(q))

	require.Contains(t, one.apply("queues: {name: jobs.fifo, labels: {name: sqs.VisibilityTimeout, value: 1}}"),
		"line 1: queue jobs.fifo goes by `lease` of its group $default")
	one.apply("queues: {name: jobs.fifo, labels: []}")
	described, _ := one.ok("queue describe jobs.fifo")
	require.Equal(t, []string{"sqs.CreatedTimestamp", "sqs.LastModifiedTimestamp", "sqs.purged"},
		regexp.MustCompile(`sqs\.\w+`).FindAllString(described, -1))
}

// One list of queues has room for 2 MiB of labels.
func TestExportReadsLabelsThatAListLeavesOut(t *testing.T) {
	fleettest.Run(t, testExportReadsLabelsThatAListLeavesOut)
}

func testExportReadsLabelsThatAListLeavesOut(t *testing.T) {
	f, file := openSingle(t), "queues:\n"
	for q := range 25 {
		file += fmt.Sprintf("  - name: q%02d\n    labels:\n", q)
		for l := range 11 {
			file += fmt.Sprintf("      - {name: l%02d, value: %s}\n", l, strings.Repeat("v", 8000))
		}
	}
	f.apply(file)
	require.True(t, file == f.export("--short"), "the export differs from the file")
	require.Equal(t, "0 created, 0 changed, 25 unchanged\n", f.apply(file))
}
