//go:build linux

package measure

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"sync"
	"testing"
	"text/tabwriter"
	"time"

	"github.com/stretchr/testify/require"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/test/internal/rig"
)

var neighboursFlag = flag.String("neighbours", "", "run TestNeighbours with the acts that match; . for all")

// The quiet tenant's load, and the targets that the benchmark prints its figures against.
const (
	quietRate     = 500
	quietAlone    = 10 * time.Second
	targetMiB     = 1024
	targetRefusal = time.Second
	targetRatio   = 5
)

// TestNeighbours is a benchmark: a loud tenant goes over one limit after the other, while a quiet tenant publishes
// and consumes. The test fails on an error of the quiet tenant. Memory and times are only printed.
func TestNeighbours(t *testing.T) {
	if *neighboursFlag == "" {
		t.Skip("a benchmark: run `make measure NAME=neighbours`")
	}
	n := openNeighbours(t)
	quiet := startQuiet(t, n.quiet)
	<-time.After(quietAlone) // the fleet spreads its leaders meanwhile
	rest := func() loudReport { <-time.After(quietAlone); return loudReport{} }
	rows := []neighbourRow{n.measure("alone", rest)}
	for _, act := range loudActs {
		if regexp.MustCompile(*neighboursFlag).MatchString(act.name) {
			rows = append(rows, n.measure(act.name, func() loudReport { return n.perform(act) }))
		}
	}
	require.Greater(t, len(rows), 1, "no act matches -neighbours")
	rows = append(rows, n.measure("alone again", rest))
	quiet.stop()
	printNeighbours(rows, quiet)
	require.Empty(t, quiet.errs)
}

// neighbours is a fleet with default settings that wants tokens, and has two tenants with a queue of one name.
type neighbours struct {
	*rig.Fleet
	operator, quiet, loud *client.Client
	loudToken             string
}

func openNeighbours(t *testing.T) *neighbours {
	n := &neighbours{Fleet: rig.LayFleet(t, 2, 1)}
	token, file := fmt.Sprintf("tierq-%064x", 1), filepath.Join(n.Dir, "operator.token")
	require.NoError(t, os.WriteFile(file, []byte(token), 0o600))
	for _, h := range n.Hosts {
		config := n.YAML(h) + "auth: {required: true, operator_token_file: " + file + "}\n"
		require.NoError(t, os.WriteFile(h.Config, []byte(config), 0o600))
		h.Start()
	}
	n.AwaitReady()
	n.operator = n.Client(client.Options{Token: token})
	n.quiet, _ = n.moveIn("quiet")
	n.loud, n.loudToken = n.moveIn("loud")
	for _, h := range n.Full() {
		t.Logf("host %d has its profiles at http://%s/debug/pprof", h.ID, h.Admin)
	}
	return n
}

func (n *neighbours) moveIn(tenant string) (*client.Client, string) {
	t := n.T
	require.NoError(t, n.operator.PutTenant(t.Context(), &tierqv1.Tenant{Name: tenant}))
	made, err := n.operator.CreateToken(t.Context(), &tierqv1.Token{Tenant: tenant, Roles: []string{"admin"}})
	require.NoError(t, err)
	for _, addr := range n.Addrs() {
		c := n.Client(client.Options{Token: made.Token, Addrs: []string{addr}})
		rig.Eventually(t, rig.ReadyWithin, "the queue of "+tenant, func() error {
			_, err := c.CreateQueue(t.Context(), &tierqv1.CreateQueueRequest{
				Name: "orders", Options: &tierqv1.QueueOptions{MaxBodyBytes: 16_000_000},
			})
			return err
		})
	}
	return n.Client(client.Options{Token: made.Token}), made.Token
}

// perform runs an act in a process of its own, so that the quiet client does not share a heap with the loud one.
func (n *neighbours) perform(act loudAct) (report loudReport) {
	t := n.T
	require.NoError(t, n.operator.PutTenant(t.Context(), &tierqv1.Tenant{Name: "loud", PublishRate: act.rate}))
	at := n.partition(n.quiet)
	order := loudOrder{act.name, at.LeaderApi, at.LeaderHost, n.loudToken, filepath.Join(n.Dir, "report.json")}
	text, err := json.Marshal(order)
	require.NoError(t, err)
	cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^TestLoudNeighbour$", "-loud="+string(text))
	out, err := cmd.CombinedOutput()
	require.NoError(t, err, "%s: %s", act.name, out)
	text, err = os.ReadFile(order.ReportFile)
	require.NoError(t, err)
	require.NoError(t, json.Unmarshal(text, &report))
	return report
}

func (n *neighbours) partition(c *client.Client) *tierqv1.Partition {
	q, err := c.DescribeQueue(n.T.Context(), "orders")
	require.NoError(n.T, err)
	return q.Partitions[0]
}

// terms adds up the terms of the catalog and of both tenants' lasting queues.
func (n *neighbours) terms() uint64 {
	status, err := n.operator.FleetStatus(n.T.Context())
	require.NoError(n.T, err)
	return status.CatalogLeaderEpoch + n.partition(n.quiet).LeaderEpoch + n.partition(n.loud).LeaderEpoch
}

type neighbourRow struct {
	name          string
	from, to      time.Time
	peakMiB       int
	leaderChanges uint64
	loudReport
}

func (n *neighbours) measure(name string, act func() loudReport) neighbourRow {
	terms := n.terms()
	row := neighbourRow{name: name, from: time.Now()}
	n.T.Log(name)
	row.loudReport = act()
	row.to, row.leaderChanges = time.Now(), n.terms()-terms
	for _, h := range n.Hosts {
		status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", h.PID()))
		require.NoError(n.T, err)
		kib, err := strconv.Atoi(string(regexp.MustCompile(`VmHWM:\s*(\d+)`).FindSubmatch(status)[1]))
		require.NoError(n.T, err)
		row.peakMiB = max(row.peakMiB, kib>>10)
	}
	return row
}

func printNeighbours(rows []neighbourRow, quiet *quietTenant) {
	all := neighbourRow{name: "all acts", from: rows[1].from, to: rows[len(rows)-2].to}
	for _, r := range rows[1:] {
		all.peakMiB, all.SlowestRefusal = r.peakMiB, max(all.SlowestRefusal, r.SlowestRefusal)
		all.leaderChanges += r.leaderChanges
	}
	alone := min(quiet.p99(rows[0]), quiet.p99(rows[len(rows)-1])) // a hiccup of the machine must not flatter
	ratio := func(r neighbourRow) float64 { return float64(quiet.p99(r)) / float64(alone) }
	w := tabwriter.NewWriter(os.Stdout, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "act\ts\tquiet P99\t× alone\tpeak MiB so far\tleader changes\tslowest refusal\tloud answers")
	for _, r := range append(rows, all) {
		fmt.Fprintf(w, "%s\t%.0f\t%v\t%.1f\t%d\t%d\t%v\t%s\n", r.name, r.to.Sub(r.from).Seconds(),
			quiet.p99(r).Round(100*time.Microsecond), ratio(r), r.peakMiB, r.leaderChanges,
			r.SlowestRefusal.Round(time.Millisecond), r.answers())
	}
	verdict := map[bool]string{true: "met", false: "MISSED"}
	fmt.Fprintf(w, "\neach host below %d MiB\t%s\n", targetMiB, verdict[all.peakMiB < targetMiB])
	fmt.Fprintf(w, "no leader change\t%s\n", verdict[all.leaderChanges == 0])
	fmt.Fprintf(w, "refusals within %v\t%s\n", targetRefusal, verdict[all.SlowestRefusal <= targetRefusal])
	fmt.Fprintf(w, "no error in %d quiet messages\t%s\n", len(quiet.took), verdict[len(quiet.errs) == 0])
	fmt.Fprintf(w, "quiet P99 over all acts at most %d × alone\t%s\n", targetRatio, verdict[ratio(all) <= targetRatio])
	_ = w.Flush()
}

// quietTenant publishes on a fixed schedule, and times each message from when it was due until a handler has it.
type quietTenant struct {
	began time.Time
	stop  func()

	mu   sync.Mutex
	took map[int]time.Duration // by the message's number
	errs []error
}

func startQuiet(t *testing.T, c *client.Client) *quietTenant {
	q := &quietTenant{began: time.Now(), took: map[int]time.Duration{}}
	publishing, stopPublishing := context.WithCancel(t.Context())
	consuming, stopConsuming := context.WithCancel(t.Context())
	var publishes, consumer sync.WaitGroup
	sent := 0
	publishes.Go(func() {
		for ; publishing.Err() == nil; sent++ {
			<-time.After(time.Until(q.due(sent)))
			body := make([]byte, 256)
			binary.BigEndian.PutUint64(body, uint64(sent))
			answer := c.PublishAsync(t.Context(), "orders", client.Message{Body: body})
			publishes.Go(func() { _, err := answer.Wait(t.Context()); q.fail(err) })
		}
	})
	consumer.Go(func() {
		o := client.ConsumeOptions{OnSettled: func(_ *client.Delivery, s client.Settled) {
			if s.Err != nil {
				q.fail(s.Err)
			}
		}}
		if err := c.Consume(consuming, "orders", "", q.handle, o); consuming.Err() == nil {
			q.fail(fmt.Errorf("the consumer ended: %w", err))
		}
	})
	q.stop = func() {
		stopPublishing()
		publishes.Wait()
		q.fail(rig.Poll(rig.ReadyWithin, func() error {
			q.mu.Lock()
			defer q.mu.Unlock()
			if len(q.took) < sent {
				return fmt.Errorf("%d of %d messages were handled", len(q.took), sent)
			}
			return nil
		}))
		stopConsuming()
		consumer.Wait()
	}
	return q
}

func (q *quietTenant) due(number int) time.Time {
	return q.began.Add(time.Duration(number) * time.Second / quietRate)
}

func (q *quietTenant) handle(_ context.Context, d *client.Delivery) error {
	number := int(binary.BigEndian.Uint64(d.Body))
	q.mu.Lock()
	defer q.mu.Unlock()
	q.took[number] = time.Since(q.due(number))
	return nil
}

func (q *quietTenant) fail(err error) {
	if err != nil {
		q.mu.Lock()
		defer q.mu.Unlock()
		q.errs = append(q.errs, err)
	}
}

// p99 is of the messages that were due during a row. The tenant has stopped.
func (q *quietTenant) p99(r neighbourRow) time.Duration {
	var took []time.Duration
	for number, d := range q.took {
		if due := q.due(number); due.After(r.from) && due.Before(r.to) {
			took = append(took, d)
		}
	}
	if len(took) == 0 {
		return 0
	}
	slices.Sort(took)
	return took[len(took)*99/100]
}
