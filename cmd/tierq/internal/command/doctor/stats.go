package doctor

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"time"

	"github.com/tierq/tierq/internal/network"
)

// These types decode the JSON of a host's /stats page. They have only the fields that the checks need.
type (
	queueStats struct {
		Queue      string           `json:"queue"`
		ID         uint64           `json:"id"`
		Host       uint64           `json:"host"`
		Partitions []partitionStats `json:"partitions"`
	}
	partitionStats struct {
		Partition int          `json:"partition"`
		Here      bool         `json:"here"`
		Applied   uint64       `json:"applied"`
		Last      uint64       `json:"last_address"`
		Line      uint64       `json:"line"`
		Commit    uint64       `json:"log_commit"`
		LogLast   uint64       `json:"log_last"`
		Snapshot  uint64       `json:"log_snapshot"`
		Groups    []groupStats `json:"groups"`
	}
	groupStats struct {
		Name        string        `json:"name"`
		ID          uint64        `json:"id"`
		HomeReplica uint64        `json:"home_replica"`
		Epoch       uint64        `json:"epoch"`
		Start       uint64        `json:"start"`
		Floor       uint64        `json:"floor"`
		MaxInFlight uint64        `json:"max_in_flight"`
		MaxConsumer uint64        `json:"max_in_flight_per_consumer"`
		Exports     uint64        `json:"exports"`
		Counters    groupCounters `json:"counters"`
		AtHome      *atHome       `json:"at_home"`
	}
	groupCounters struct {
		Assigned, Unfinished, Acked, Dead, Exported, Expired, Purged, Cancelled, Skipped, Retrying, Leased uint64
	}
	atHome struct {
		Epoch            uint64
		Leased, Retrying uint64
		Unresolved       uint64
		State            json.RawMessage
		Consumers        []consumerStats
	}
	consumerStats struct {
		Name   string
		Leased uint64
	}
)

const statsTimeout = 5 * time.Second

// adminListener is the admin HTTP endpoint of one host, as named by --admin.
type adminListener struct {
	addr   string
	client *http.Client
	// probeError waits for the initial probe and returns its error, or nil if the host answered.
	probeError func() error
}

// probeAdmins starts a probe of each admin address in the background, so that the wait for an unresponsive host
// overlaps with the other checks. The returned function cancels the probes, and closes the connections.
func probeAdmins(ctx context.Context, addrs []string) (all []adminListener, done func()) {
	ctx, cancel := context.WithCancel(ctx)
	hc := &http.Client{Transport: &http.Transport{DialContext: network.DialHTTP}}
	var calls sync.WaitGroup
	for _, addr := range addrs {
		l := adminListener{addr: addr, client: hc}
		var err error
		greeted := make(chan struct{})
		l.probeError = func() error { <-greeted; return err }
		calls.Go(func() {
			defer close(greeted)
			// No queue can have the name ".", so the request is cheap. Any response counts as success.
			_, _, err = l.get(ctx, "/stats?queue=.")
		})
		all = append(all, l)
	}
	return all, func() {
		cancel()
		calls.Wait()
		hc.CloseIdleConnections()
	}
}

// examineStats reads /stats from every admin address. It checks that each host's state is consistent in itself, and
// that the hosts agree with each other.
func (d *examination) examineStats(ctx context.Context, admin []adminListener, queues []examinedQueue) {
	seen := map[string]seenGroup{}
	homes := map[string]uint64{}
	answers, errs := make([][]*queueStats, len(admin)), make([]error, len(admin))
	var asking sync.WaitGroup
	for i, l := range admin {
		asking.Go(func() { answers[i], errs[i] = l.readAllStats(ctx, queues) })
	}
	asking.Wait()
	for i, l := range admin {
		for _, st := range answers[i] {
			d.check("stats", l.addr, true, "", "")
			for _, p := range st.Partitions {
				if p.Here {
					d.examinePartition(st, p, seen, homes)
				}
			}
		}
		if errs[i] != nil {
			d.check("stats", l.addr, false, resultWarn, "%v", errs[i])
		}
	}
}

// readAllStats reads /stats for each of the queues from one host. It stops at the first error, and returns the results
// so far together with that error.
func (l adminListener) readAllStats(ctx context.Context, queues []examinedQueue) (all []*queueStats, err error) {
	if err := l.probeError(); err != nil {
		return nil, err
	}
	for _, queue := range queues {
		st, err := l.readStats(ctx, queue.fullName)
		if err != nil {
			return all, err
		}
		if st.ID != 0 && st.ID != queue.id {
			return all, fmt.Errorf("this host has a different queue %s: name a host of this fleet, and give "+
				"--tenant", st.Queue)
		}
		all = append(all, st)
	}
	return all, nil
}

func (l adminListener) get(ctx context.Context, path string) (status int, body []byte, err error) {
	ctx, cancel := context.WithTimeout(ctx, statsTimeout)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+l.addr+path, nil)
	if err != nil {
		return 0, nil, fmt.Errorf("admin address %q is not host:port", l.addr)
	}
	res, err := l.client.Do(req)
	if err != nil {
		return 0, nil, fmt.Errorf("cannot read /stats: %w", err)
	}
	defer res.Body.Close()
	if body, err = io.ReadAll(io.LimitReader(res.Body, 64<<20)); err != nil {
		return 0, nil, fmt.Errorf("cannot read /stats: %w", err)
	}
	return res.StatusCode, body, nil
}

func (l adminListener) readStats(ctx context.Context, queue string) (*queueStats, error) {
	status, body, err := l.get(ctx, "/stats?queue="+url.QueryEscape(queue))
	if err != nil {
		return nil, err
	}
	if status != http.StatusOK {
		return nil, fmt.Errorf("/stats answered %d: %s", status, strings.TrimSpace(string(body[:min(len(body), 200)])))
	}
	st := new(queueStats)
	if err := json.Unmarshal(body, st); err != nil {
		return nil, fmt.Errorf("/stats has a format that this version cannot read: %w", err)
	}
	return st, nil
}

// seenGroup is one host's state of a group at one applied index. Other hosts at the same index must report the same
// state.
type seenGroup struct {
	host, home, epoch, floor uint64
}

func (d *examination) examinePartition(st *queueStats, p partitionStats, seen map[string]seenGroup, homes map[string]uint64) {
	at := fmt.Sprintf("host %d %s/%d", st.Host, st.Queue, p.Partition)
	d.examineLog(at, p)
	d.check("line", at, p.Line <= p.Last+1, resultFail,
		"the reclaim line %d is above the last address %d", p.Line, p.Last)
	for _, g := range p.Groups {
		subject := at + " " + g.Name
		c := g.Counters
		sum := c.Unfinished + c.Acked + c.Dead + c.Exported + c.Expired + c.Purged + c.Cancelled + c.Skipped
		d.check("sums", subject, c.Assigned == sum, resultFail,
			"assigned %d is not unfinished %d + acked %d + dead %d + exported %d + expired %d + purged %d"+
				" + cancelled %d + skipped %d",
			c.Assigned, c.Unfinished, c.Acked, c.Dead, c.Exported, c.Expired, c.Purged, c.Cancelled, c.Skipped)
		d.check("exports", subject, g.Exports <= c.Dead, resultFail,
			"%d dead letters are being moved to another queue, but the group has only %d", g.Exports, c.Dead)
		d.check("floor", subject, g.Floor <= p.Last, resultFail,
			"the floor %d is above the last address %d", g.Floor, p.Last)
		d.check("retry-entries", subject, c.Retrying <= c.Unfinished, resultFail,
			"%d retry entries, but only %d unfinished messages", c.Retrying, c.Unfinished)

		name := fmt.Sprintf("%s/%d %s", st.Queue, p.Partition, g.Name)
		key := fmt.Sprintf("%s %d at %d", name, g.ID, p.Applied)
		mine := seenGroup{st.Host, g.HomeReplica, g.Epoch, g.Floor}
		if other, ok := seen[key]; ok && other.host != mine.host {
			other.host = mine.host
			d.check("agree", name, other == mine, resultFail,
				"hosts disagree about the group at applied index %d", p.Applied)
		}
		seen[key] = mine
		if g.AtHome != nil {
			d.examineLeases(subject, g)
			epoch := fmt.Sprintf("%s %d epoch %d", name, g.ID, g.AtHome.Epoch)
			other, taken := homes[epoch]
			d.check("one-home", name, !taken || other == st.Host, resultFail,
				"hosts %d and %d are both the group's home in epoch %d",
				other, st.Host, g.AtHome.Epoch)
			homes[epoch] = st.Host
		}
	}
}

// examineLog checks that a replica's commit index, snapshot index and applied index are not beyond the last entry of
// its Raft log. A violation means that the host has lost entries that it had acknowledged. The comparison is free of
// races, because the host reads the log's indexes together, and after the applied index.
func (d *examination) examineLog(at string, p partitionStats) {
	if p.LogLast == 0 {
		return // The host has not reported the end of its log.
	}
	d.check("commit", at, p.Commit <= p.LogLast, resultFail, "index %d is committed, and the log ends at %d", p.Commit, p.LogLast)
	d.check("snapshot", at, p.Snapshot <= p.LogLast, resultFail, "the snapshot is at index %d, and the log ends at %d", p.Snapshot, p.LogLast)
	d.check("applied", at, p.Applied <= p.LogLast, resultFail, "index %d is applied, and the log ends at %d", p.Applied, p.LogLast)
}

// examineLeases checks the leases at a group's home against the group's limits and counters. The host reads its lease
// table slightly later than the counters, and the table learns of applied acks with a delay. The comparison with the
// unfinished messages therefore allows for the acks and expiries that are still pending (Unresolved), and a mismatch
// there is only a warning.
func (d *examination) examineLeases(subject string, g groupStats) {
	h := g.AtHome
	const lowered = "%d messages are leased, but at most %d are allowed: report this as a bug, unless the limit was " +
		"just lowered"
	d.check("ledger", subject, g.MaxInFlight == 0 || h.Leased <= g.MaxInFlight, resultFail, lowered, h.Leased, g.MaxInFlight)
	d.check("leases", subject, h.Leased <= g.Counters.Unfinished+h.Unresolved, resultWarn,
		"%d messages are leased, but only %d are unfinished: run the check again",
		h.Leased, g.Counters.Unfinished)
	leased := uint64(0)
	for _, c := range h.Consumers {
		leased += c.Leased
		d.check("consumers", subject+" "+c.Name, g.MaxConsumer == 0 || c.Leased <= g.MaxConsumer, resultFail, lowered, c.Leased, g.MaxConsumer)
	}
	d.check("consumers", subject, leased <= h.Leased, resultFail,
		"the consumers have %d leases, but the group counts %d", leased, h.Leased)
}
