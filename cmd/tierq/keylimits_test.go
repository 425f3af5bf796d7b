package main

import (
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/fleettest"
	"github.com/tierq/tierq/node/nodetest"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
)

func TestAGrowthWarnsOfKeyLimits(t *testing.T) { fleettest.Run(t, testAGrowthWarnsOfKeyLimits) }

func testAGrowthWarnsOfKeyLimits(t *testing.T) {
	o := operator{t, nodetest.New(t)}
	for queue, flags := range map[string]string{
		"rated": "--rate-per-key 1/1d", "bounded": "--max-in-flight-per-key 1", "held": "--fair", "plain": "--fair",
	} {
		o.script("queue create " + queue)
		o.script("group create " + queue + " g " + flags)
		o.script("send " + queue + " x --key customer-1")
	}
	receipt := regexp.MustCompile(`"receipt":"([^"]+)"`).FindStringSubmatch(o.script("receive held --group g --json"))
	o.script("settle release held --group g --delay 1h --hold key " + receipt[1])
	o.script("receive rated --group g --ack")
	o.isNotAsked("schedule put bounded customer-1 --every 24h")

	o.declines("queue grow rated --partitions 4", "starts there with a full rate per key in group g")
	o.declines("queue grow bounded --partitions 4", "twice its maximum in flight in group g.*schedule customer-1")
	o.declines("queue grow held --partitions 4", "leaves its hold in group g behind")
	require.Contains(t, o.script("queue grow rated --partitions 4 --dry-run"), "warning: a key that moves")
	q, err := o.Client.DescribeQueue(t.Context(), "rated")
	require.NoError(t, err)
	require.Equal(t, []int{1, 0}, []int{len(q.Partitions), int(q.GrowingTo)})
	require.Regexp(t, `(?s)"warnings":\["a key that moves.*warning: a key that moves`,
		o.script("queue grow rated --partitions 4 --json"), "a script goes on")

	o.isNotAsked("queue grow plain --partitions 4")
	o.declines("group configure plain g --rate-per-key 1/1d", "1 unfinished message.s. of queue plain are not in the")
}

func TestAScheduleWarnsOfKeyLimits(t *testing.T) { fleettest.Run(t, testAScheduleWarnsOfKeyLimits) }

func testAScheduleWarnsOfKeyLimits(t *testing.T) {
	o := operator{t, nodetest.New(t)}
	const apart = "the messages of schedule customer-1 of queue q go to partition 0"
	require.NotZero(t, tierqv1.PartitionOfKey([]byte("customer-1"), 4))
	o.declines(applying(t, `queues: [{name: q, partitions: 4, groups: {name: g, max_in_flight_per_key: 1},
  schedules: [{name: customer-1, every: 24h}]}]`), apart)

	o.script("queue create q --partitions 4")
	o.script("group create q g --max-in-flight-per-key 1")
	o.declines("schedule create q customer-1 --every 24h", apart)
	o.declines(applying(t, `queues: [{name: q, schedules: [{name: customer-1, every: 24h}]}]`), apart)
	require.Equal(t, "[]\n", o.script("schedule list q --json"))
	require.Contains(t, o.script("schedule put q customer-1 --every 24h --json"), `"warnings":["`+apart)
	put, err := o.Client.PutSchedule(t.Context(), &tierqv1.PutScheduleRequest{
		Queue: "q", Name: "customer-1", Spec: &tierqv1.ScheduleSpec{Cron: "@yearly"},
	})
	require.NoError(t, err)
	require.Len(t, put.Warnings, 1)
	o.declines("group create q second --rate-per-key 1/1d", apart)

	// Both remedies of the warning leave one message of the key in flight.
	o.script("queue create ordered --partitions 4 --ordering key")
	o.script("group create ordered g --max-in-flight-per-key 1")
	o.isNotAsked("schedule put ordered customer-1 --cron @yearly")
	for queue, flags := range map[string]string{"q": " --partition 0", "ordered": ""} {
		o.script("schedule run " + queue + " customer-1")
		o.script("send " + queue + " x --key customer-1" + flags)
		got := o.script("receive " + queue + " --group g --max 2 --json")
		require.Len(t, regexp.MustCompile(`"receipt"`).FindAllString(got, -1), 1, got)
	}

	o.script("queue create unlimited --partitions 4")
	o.script("group create unlimited g")
	o.isNotAsked("schedule put unlimited customer-1 --every 24h")
}

func TestAQuotaNamesRateTokens(t *testing.T) { fleettest.Run(t, testAQuotaNamesRateTokens) }

// An empty queue can fill the quota with the stored rate tokens of its keys, and then no purge helps.
func testAQuotaNamesRateTokens(t *testing.T) {
	o := operator{t, nodetest.New(t)}
	o.script("queue create q")
	o.script("group create q g --rate-per-key 1/1d")
	messages := make([]client.Message, 100)
	for i := range messages {
		messages[i] = client.Message{Key: []byte{byte(i)}, Body: []byte(strings.Repeat("x", 200))}
	}
	_, err := o.Client.Publish(t.Context(), "q", messages...)
	require.NoError(t, err)
	o.script("tenant configure default --max-bytes 6000")
	awaitRefusal := func(advice string) (refusal string) {
		require.Eventually(t, func() bool {
			_, refusal, _ = o.run("send q x --timeout 500ms", "", false)
			return strings.Contains(refusal, advice)
		}, time.Minute, 20*time.Millisecond, advice)
		return refusal
	}
	awaitRefusal(": consume, purge, or raise the quota")
	o.script("receive q --group g --max 100 --ack")
	require.NotContains(t, awaitRefusal("no purge frees the overhead of stored rate tokens"), "consume, purge")
}
