package node

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/fleettest"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

// editGroup changes the default group as `tierq group configure` does.
func (s sqsClient) editGroup(queue string, edit func(*tierqv1.GroupConfig)) {
	s.Helper()
	groups, err := s.c.ListGroups(s.ctx, queue)
	require.NoError(s, err)
	edit(groups[0].Config)
	_, err = s.c.ConfigureGroup(s.ctx, queue, "$default", groups[0].Config, groups[0].ConfigVersion)
	require.NoError(s, err)
}

func (s sqsClient) editQueue(queue string, edit func(*tierqv1.QueueOptions)) {
	s.Helper()
	q, err := s.c.DescribeQueue(s.ctx, queue)
	require.NoError(s, err)
	edit(q.Options)
	_, err = s.c.ConfigureQueue(s.ctx, queue, q.Options)
	require.NoError(s, err)
}

func (s sqsClient) attribute(queue, name string) string {
	s.Helper()
	return s.other().call("GetQueueAttributes", queue, members{"AttributeNames": []string{name}}).Attributes[name]
}

// fail receives the one message of a queue, gives it back, and returns its count of receives.
func (s sqsClient) fail(queue string) string {
	s.Helper()
	return s.receive(queue, 1, "VisibilityTimeout", 0)[0].Attributes[receiveCount]
}

func testSQSPolicyGoesAway(s sqsClient) {
	ways := map[string]func(q string){
		"gone-sqs":    func(q string) { s.configure(q, members{"RedrivePolicy": ""}) },
		"gone-native": func(q string) { s.editGroup(q, func(c *tierqv1.GroupConfig) { c.DeadLetterQueue = "" }) },
		"gone-group": func(q string) {
			s.send(q, "kept") // The group's dead letter may go with the group.
			require.NoError(s, s.c.DeleteGroup(s.ctx, q, "$default"))
			s.configure(q, members{"RedrivePolicy": ""})
		},
	}
	s.create("gone-dead", nil)
	for q := range ways {
		s.create(q, redriveTo("gone-dead", 1))
	}
	s.call("DeleteQueue", "gone-dead", nil)
	for q, removePolicy := range ways {
		s.send(q, "order")
		s.fail(q)
		fleettest.Await(s, func() bool {
			s.poll(q)
			groups, err := s.c.ListGroups(s.ctx, q)
			return err == nil && groups[0].GetDead() == 1
		})
		s.counts(q, 0, 1, 0)
		removePolicy(q)
		require.Empty(s, s.attribute(q, "RedrivePolicy"))
		for range 3 {
			s.fail(q)
		}
		groups, err := s.c.ListGroups(s.ctx, q)
		require.NoError(s, err)
		require.Zero(s, groups[0].GetDead(), q)
	}
}

func testSQSAttributesFollowTheEngine(s sqsClient) {
	const q = "follows"
	sources := func(of string, want int) {
		s.Helper()
		fleettest.Await(s, func() bool {
			return len(s.call("ListDeadLetterSourceQueues", of, nil).QueueURLs) == want
		})
	}
	differs := func(attributes members) {
		s.Helper()
		s.requireFault(s.try("CreateQueue", members{"QueueName": q, "Attributes": attributes}),
			http.StatusBadRequest, "QueueAlreadyExists")
	}
	s.create("follows-a", nil)
	s.create("follows-b", nil)
	s.create(q, redriveTo("follows-a", 2))
	require.Equal(s, redriveTo("follows-a", 2)["RedrivePolicy"], s.attribute(q, "RedrivePolicy"))

	s.editGroup(q, func(c *tierqv1.GroupConfig) { c.MaxAttempts, c.LeaseMs = 7, 9000 })
	require.Equal(s, redriveTo("follows-a", 7)["RedrivePolicy"], s.attribute(q, "RedrivePolicy"))
	differs(redriveTo("follows-a", 2))
	s.create(q, with(redriveTo("follows-a", 7), "VisibilityTimeout", "9"))

	s.editGroup(q, func(c *tierqv1.GroupConfig) { c.DeadLetterQueue = "follows-b" })
	require.Equal(s, `{"deadLetterTargetArn":"arn:aws:sqs:us-east-1:000000000000:follows-b","maxReceiveCount":7}`,
		s.attribute(q, "RedrivePolicy"))
	sources("follows-a", 0)
	sources("follows-b", 1)
	s.editGroup(q, func(c *tierqv1.GroupConfig) { c.UnlimitedAttempts = true })
	require.Empty(s, s.attribute(q, "RedrivePolicy"))
	differs(redriveTo("follows-b", 7))

	s.editQueue(q, func(o *tierqv1.QueueOptions) { o.MaxBodyBytes, o.TtlMs = 2048, 70_000 })
	require.Equal(s, "2048 70", s.attribute(q, "MaximumMessageSize")+" "+s.attribute(q, "MessageRetentionPeriod"))
	differs(members{"MaximumMessageSize": "1048576"})
	s.configure(q, members{"MaximumMessageSize": "4096"})
	require.Equal(s, "4096", s.attribute(q, "MaximumMessageSize"))
	s.send(q, strings.Repeat("x", 4096))

	long := s.try("TagQueue", members{"QueueUrl": q, "Tags": members{strings.Repeat("😀", 128): "v"}})
	require.Contains(s, long.Message, "A tag's key has at most 504 bytes")
}

func testSQSReceivesAddUp(s sqsClient) {
	s.create("adds-3", nil)
	for i, count := range []int{1, 1, 3} {
		s.create(fmt.Sprint("adds-", 2-i), redriveTo(fmt.Sprint("adds-", 3-i), count))
	}
	s.send("adds-0", "m")
	var counts []string
	for i, receives := range []int{3, 1, 1, 1} {
		q := fmt.Sprint("adds-", i)
		for range receives {
			counts = append(counts, s.fail(q))
		}
		s.poll(q, "WaitTimeSeconds", 1)
	}
	require.Equal(s, "1 2 3 4 5 6", strings.Join(counts, " "))
}

func testSQSWithoutDefaultGroup(s sqsClient) {
	const q = "workers-only"
	s.create(q, nil)
	_, err := s.c.CreateGroup(s.ctx, &tierqv1.CreateGroupRequest{Queue: q, Name: "workers"})
	require.NoError(s, err)
	require.NoError(s, s.c.DeleteGroup(s.ctx, q, "$default"))
	s.other().create(q, nil)
	s.configure(q, members{"VisibilityTimeout": "7"})
	require.Equal(s, "7", s.attribute(q, "VisibilityTimeout"))
	groups, err := s.c.ListGroups(s.ctx, q)
	require.NoError(s, err)
	require.Len(s, groups, 1)
}

// counted returns the values of a counter at all hosts, by the label "code".
func (s sqsClient) counted(name string) map[string]float64 {
	byCode := map[string]float64{}
	for _, n := range s.d.Nodes {
		families, err := n.registry.Gather()
		require.NoError(s, err)
		for _, f := range families {
			for _, m := range f.GetMetric() {
				for _, l := range m.GetLabel() {
					if f.GetName() == name && l.GetName() == "code" {
						byCode[l.GetValue()] += m.GetCounter().GetValue()
					}
				}
			}
		}
	}
	return byCode
}

func TestSQSPollThatItsClientLeavesIsNoOutage(t *testing.T) {
	fleettest.Run(t, testSQSPollThatItsClientLeavesIsNoOutage)
}

func testSQSPollThatItsClientLeavesIsNoOutage(t *testing.T) {
	s := sqsFleet(t)
	s.create("left", nil)
	for _, s := range []sqsClient{s, s.other()} {
		ctx, leave := context.WithCancel(s.ctx)
		polled := s.pollLater(ctx, "left")
		leave()
		<-polled
		s.waiting("left", 0)

		ctx, leave = context.WithCancel(s.ctx)
		r, err := http.NewRequestWithContext(ctx, http.MethodPost, s.base()+"/v1/queues/left/receive?wait=20s", nil)
		require.NoError(t, err)
		ended := make(chan error)
		go func() { _, err := s.do(r); ended <- err }()
		s.waiting("left", 1)
		leave()
		require.ErrorIs(t, <-ended, context.Canceled)
		s.waiting("left", 0)
	}
	fleettest.Await(t, func() bool { return s.counted("tierq_sqs_requests_total")["ClientGone"] == 2 })
	require.Zero(t, s.counted("tierq_sqs_requests_total")["ServiceUnavailable"])
	refusals := s.counted("tierq_refusals_total")
	require.Zero(t, refusals["DEADLINE_EXCEEDED"]+refusals["QUORUM_LOST"], "%v", refusals)
}
