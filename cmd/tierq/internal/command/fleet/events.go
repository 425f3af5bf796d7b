package fleet

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/tierq/tierq/cmd/tierq/internal/cli"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/queue/code"
)

// maxEvents is the number of recent events that each host keeps in memory.
const maxEvents = 2000

func eventsCommand(a *cli.App) *cobra.Command {
	r := &tierqv1.ListEventsRequest{}
	c := &cobra.Command{
		Use:   "events",
		Short: "show recent events: leader elections, quorum changes, replica moves, full disks",
		Long: "Show recent events of the full hosts, oldest first. Each host keeps its newest 2,000 events in\n" +
			"memory, until it restarts. The host's log has all events, as lines with the field \"event\". A host\n" +
			"that does not answer is named on stderr. --tenant leaves out the events of other tenants' queues.",
		RunE: func(cmd *cobra.Command, _ []string) error {
			if r.Limit == 0 || r.Limit > maxEvents {
				return cli.Usagef("--limit must be 1 to %d", maxEvents)
			}
			if r.Queue != "" {
				if err := cli.CheckName("queue", r.Queue); err != nil {
					return err
				}
			}
			r.OwnTenant, r.Event = a.Tenant != "", strings.ToLower(r.Event)
			return a.WithClient(cmd.Context(),
				func(ctx context.Context, c *client.Client) error { return printEvents(ctx, a, c, r) })
		},
	}
	fs := c.Flags()
	fs.Uint64Var(&r.Host, "host", 0, "only the events of this host (default: all full hosts)")
	fs.StringVar(&r.Queue, "queue", "", "only the events of this queue's partitions")
	fs.StringVar(&r.Event, "event", "", "only events of this kind, such as quorum")
	fs.Uint32Var(&r.Limit, "limit", 100, "maximum number of events per host; the newest are shown")
	return c
}

// hostEvent is an event together with the id of the host that reported it.
type hostEvent struct {
	host uint64
	*tierqv1.FleetEvent
}

// hostEvents is one host's response to ListEvents, or the error from that call.
type hostEvents struct {
	host uint64
	res  *tierqv1.ListEventsResponse
	err  error
}

// askEvents fetches the events of the selected hosts concurrently. A full host that is known to be down is not called,
// and gets an error instead. Each call has the time limit cli.HostTimeout, or --timeout if that is given.
func askEvents(ctx context.Context, a *cli.App, c *client.Client, r *tierqv1.ListEventsRequest) ([]*hostEvents, error) {
	st, err := c.FleetStatus(ctx)
	if err != nil {
		return nil, err
	}
	var answers []*hostEvents
	for _, h := range st.Hosts {
		if h.Id != r.Host && (r.Host != 0 || h.Role != "full") {
			continue
		}
		answers = append(answers, &hostEvents{host: h.Id})
		if !h.Alive && h.Role == "full" {
			answers[len(answers)-1].err = code.New(code.Unavailable, "host %d is silent: start it, or see its log", h.Id)
		}
	}
	if len(answers) == 0 { // --host names no known host. Make the call anyway, so that the user gets the fleet's error.
		answers = append(answers, &hostEvents{host: r.Host})
	}
	ctx, cancel := context.WithTimeout(ctx, a.TimeoutOr(cli.HostTimeout))
	defer cancel()
	var asking sync.WaitGroup
	for _, answer := range answers {
		if answer.err == nil {
			asking.Go(func() {
				answer.res, answer.err = c.ListEvents(ctx, &tierqv1.ListEventsRequest{
					Host: answer.host, Queue: r.Queue, Event: r.Event, Limit: min(r.Limit+1, maxEvents),
					OwnTenant: r.OwnTenant,
				})
			})
		}
	}
	asking.Wait()
	return answers, nil
}

func printEvents(ctx context.Context, a *cli.App, c *client.Client, r *tierqv1.ListEventsRequest) error {
	hosts, err := askEvents(ctx, a, c, r)
	if err != nil {
		return err
	}
	var events []hostEvent
	cut := false
	failed := map[uint64]error{}
	for _, answer := range hosts {
		id, res := answer.host, answer.res
		if answer.err != nil {
			failed[id] = answer.err
			continue
		}
		if older := len(res.Events) - int(r.Limit); older > 0 {
			res.Events, cut = res.Events[older:], true
		}
		for _, e := range res.Events {
			// Filter by tenant here too, because an older host ignores OwnTenant.
			if !r.OwnTenant || e.Tenant == "" || e.Tenant == a.Tenant {
				events = append(events, hostEvent{id, e})
			}
		}
	}
	for _, id := range slices.Sorted(maps.Keys(failed)) {
		if len(failed) == len(hosts) {
			return failed[id]
		}
		if cli.IsCancelled(ctx) {
			return cli.Cancelled("not every host had answered")
		}
		a.Note(fmt.Sprintf("host %d: %v", id, failed[id]))
	}
	slices.SortStableFunc(events, func(x, y hostEvent) int { return cmp.Compare(x.TimeUnixMs, y.TimeUnixMs) })
	t := cli.NewTable("TIME", "HOST", "EVENT", "QUEUE", "PARTITION", "SHARD", "TEXT", "DETAILS", "SEQ", "TENANT")
	for _, e := range events {
		t.AddRow(time.UnixMilli(int64(e.TimeUnixMs)).UTC().Format("2006-01-02T15:04:05.000Z"), e.host, e.Event,
			e.Queue, e.Partition, e.Shard, e.Text, details(e.Details), e.Seq, e.Tenant)
	}
	if cut {
		return a.PrintTruncated(t,
			"the list is truncated to the newest %d of each host: --limit %d shows the older events too",
			r.Limit, maxEvents)
	}
	return a.Print(t)
}

// details formats an event's fields as key=value pairs, sorted by key.
func details(fields map[string]string) string {
	var b strings.Builder
	for _, key := range slices.Sorted(maps.Keys(fields)) {
		if b.Len() > 0 {
			b.WriteByte(' ')
		}
		value := fields[key]
		if strings.ContainsAny(value, " =") {
			value = fmt.Sprintf("%q", value)
		}
		b.WriteString(key + "=" + value)
	}
	return b.String()
}
