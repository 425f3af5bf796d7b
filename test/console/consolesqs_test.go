//go:build linux && integration

package console

import (
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/test/internal/browser"
	"github.com/tierq/tierq/test/internal/sqsuser"
)

// TestConsoleSQS compares the page with the answers of the SQS API.
func TestConsoleSQS(t *testing.T) {
	browser.Require(t)
	t.Parallel()
	type object = map[string]any
	f := newSingleServer(t)
	u := sqsuser.New(f)
	var dead, want struct{ Attributes map[string]string }
	u.Create("dead", nil)
	u.Do("GetQueueAttributes", object{"QueueUrl": "dead", "AttributeNames": []string{"QueueArn"}}, &dead)
	u.Create("jobs", object{
		"VisibilityTimeout": "45", "Policy": `{"Id":"<b>mine</b>"}`,
		"RedrivePolicy": `{"maxReceiveCount":1,"deadLetterTargetArn":"` + dead.Attributes["QueueArn"] + `"}`,
	})
	var sent struct{ MessageID string }
	u.Do("SendMessage", object{"QueueUrl": "jobs", "MessageBody": "first"}, &sent)
	require.Len(t, sent.MessageID, 36)

	b := browser.New(t, f.Host(1))
	b.Open("queues/jobs")
	b.Click(browser.TableNamed("Messages"), "1")
	b.See(".detail", "SQS message id", sent.MessageID)
	u.Do("GetQueueAttributes", object{"QueueUrl": "jobs", "AttributeNames": []string{"All"}}, &want)
	var shown []string
	for _, name := range slices.Sorted(maps.Keys(want.Attributes)) {
		if !strings.HasPrefix(name, "Approximate") {
			shown = append(shown, name, want.Attributes[name])
		}
	}
	require.Subset(t, shown, []string{"45", "RedrivePolicy"})
	b.Click(queueTabs, "SQS")
	b.SeeExactly(".attributes :is(dt, dd)", shown...)

	jobs := backstage{t, u.Native, "jobs"}
	jobs.reject(jobs.take(1, "worker")[0], "no")
	b.Visit("queues/dead")
	b.Click(browser.TableNamed("Messages"), "1")
	b.See(".detail", "tierq-first-id", sent.MessageID)

	backstage{t, u.Native, "native"}.create(1, nil).publish(client.Message{Body: []byte("plain")})
	b.Visit("queues/native")
	b.Click(browser.TableNamed("Messages"), "1")
	b.See(".detail", "plain")
	requireAbsent(b, "SQS")

	for want, request := range map[string]object{
		"partition: 1, use 0 to 0": {"queue": "jobs", "partition": 1, "address": 1},
		"address: name":            {"queue": "jobs"},
		"does not exist":           {"queue": "missing", "address": 1},
	} {
		require.ErrorContains(t, u.Callers[0].Native(t.Context(), "MonitorService/GetSQSMessageID", request, nil), want)
	}
}
