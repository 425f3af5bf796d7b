package doctor

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

func TestUnhandledJobsAreNamedAfterAMinute(t *testing.T) {
	since := time.Unix(1_900_000_000, 0)
	after := func(wait time.Duration) []string {
		e := &Examination{Now: since.Add(wait)}
		e.jobs(subject{Partition: Partition{Tenant: "shop", Queue: "mail"}, form: aGroup, name: "g"}, &tierqv1.GroupAccount{
			Unhandled: 3, UnhandledSinceUnixMs: uint64(since.UnixMilli()),
			UnhandledReason: "run `tierq queue delete mail`\n\u202e100%",
		})
		return rows(e)
	}
	require.Empty(t, after(59*time.Second))
	require.Empty(t, after(-time.Hour), "the reader's clock is behind")
	require.Equal(t, []string{"unhandled | warn | mail/g | no handler can start 3 of its jobs, and the oldest has " +
		"waited for 2h0m5s: run 'tierq queue delete mail'  100%"}, after(2*time.Hour+5100*time.Millisecond))
}

func TestColdQueuesWithTroubledJobsAreNotAlike(t *testing.T) {
	seen := map[string]bool{}
	for _, a := range []*tierqv1.GroupAccount{
		nil, {Suspects: 1}, {Unhandled: 1, UnhandledSinceUnixMs: 5}, {Unhandled: 1, UnhandledSinceUnixMs: 6},
	} {
		seen[string(AppendTraits(nil, &tierqv1.Queue{}, []*tierqv1.Group{{Account: a}}))] = true
	}
	require.Len(t, seen, 4)
}

func TestAnUnusedGroupIsNotAlsoReportedForItsConsumers(t *testing.T) {
	e := new(Examination)
	e.use(subject{Partition: Partition{Queue: "mail"}, form: aGroup, name: defaultGroup}, &tierqv1.Queue{Name: "mail"},
		&tierqv1.Group{Name: defaultGroup, Unfinished: 5}, true)
	e.Consumers("", &tierqv1.QueueStats{Name: "mail", GroupsWithoutConsumer: []string{defaultGroup, "left"}})
	require.Len(t, rows(e), 2)
	require.Regexp(t, `^consumers \| warn \| mail/left `, rows(e)[1])
}
