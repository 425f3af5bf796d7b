//go:build linux && integration

package fault

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"connectrpc.com/connect"
	"github.com/stretchr/testify/require"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/test/internal/account"
	"github.com/tierq/tierq/test/internal/rig"
)

// matrixRow is a row of the table in docs/reference/failures.md.
type matrixRow struct{ queue, down, publish, copies, state, deliver string }

// matrixRows reads the table of the page.
func matrixRows(t *testing.T) []matrixRow {
	t.Helper()
	raw, err := os.ReadFile("../../docs/reference/failures.md")
	require.NoError(t, err)
	var rows []matrixRow
	for line := range strings.Lines(string(raw)) {
		cells := strings.Split(strings.Trim(strings.TrimSpace(line), "|"), "|")
		if len(cells) != 6 {
			continue
		}
		for i := range cells {
			cells[i] = strings.TrimSpace(cells[i])
		}
		if cells[0] == "available" || cells[0] == "strict" {
			rows = append(rows, matrixRow{cells[0], cells[1], cells[2], cells[3], cells[4], cells[5]})
		}
	}
	require.NotEmpty(t, rows)
	return rows
}

// TestFaultMatrix takes the hosts of two full replicas and a witness down as each row of docs/reference/failures.md
// says, and sees exactly what the row promises.
func TestFaultMatrix(t *testing.T) {
	rig.NeedsProcesses(t)
	t.Parallel()
	rows := matrixRows(t)
	f := &matrix{Fleet: rig.NewFleet(t, 2, 1)}
	c := f.Client(client.Options{})
	f.CreateQueue(c, "available", nil)
	f.CreateQueue(c, "strict", &tierqv1.QueueOptions{Durability: tierqv1.Durability_DURABILITY_STRICT})
	for _, q := range []string{"available", "strict"} {
		f.CreateGroup(c, &tierqv1.CreateGroupRequest{Queue: q, Name: "g"})
	}
	f.published = map[string]*account.Totals{"available": {}, "strict": {}}
	var downs []string
	for _, r := range rows {
		if !slices.Contains(downs, r.down) {
			downs = append(downs, r.down)
		}
	}
	for _, down := range downs {
		// A message for the deliveries of this row, while everything runs.
		for _, q := range []string{"available", "strict"} {
			rig.Eventually(t, rig.ReadyWithin, "publish to "+q, func() error {
				// A leader that is lost while there is one copy leaves a shard that waits for it: not a row of the table.
				res, err := f.matrixPublish(f.Full()[0], q)
				if err == nil && res.DataCopies < 2 {
					err = rig.ErrNotYet
				}
				return err
			})
		}
		stopped := f.matrixDown(down)
		for _, r := range rows {
			if r.down == down {
				began := time.Now()
				f.checkRow(r)
				t.Logf("%+v: as it says after %v", r, time.Since(began).Round(time.Millisecond))
			}
		}
		for _, h := range stopped {
			h.Start()
		}
		f.AwaitReady()
	}
	for queue, s := range f.published {
		s.Lost = account.Lost(f.Fleet, queue, "g", s.Acknowledged)
		account.Note(t, queue, *s)
		require.Zero(t, s.Lost)
	}
}

// matrix is the fleet that goes through the rows.
type matrix struct {
	*rig.Fleet
	published map[string]*account.Totals // by queue
}

// matrixDown kills the hosts that a row names by their part, and starts the one that it says is back; the leader is that of
// queue "available".
func (f *matrix) matrixDown(down string) []*rig.Host {
	leader := f.LeaderHost("available")
	parts := map[string][]*rig.Host{
		"leader": {leader}, "other full": {f.Other(leader)}, "witness": {f.Hosts[len(f.Hosts)-1]},
		"both full": {leader, f.Other(leader)},
	}
	down, back, _ := strings.Cut(strings.TrimSuffix(down, " back"), ", then ")
	var stopped []*rig.Host
	for part := range strings.SplitSeq(down, " and ") {
		stopped = append(stopped, parts[part]...)
	}
	for _, h := range stopped {
		h.Pause() // A host that outlived the other one would commit alone, and then be the only one that can lead.
	}
	for _, h := range stopped {
		h.Kill()
	}
	for _, h := range parts[back] {
		h.Start() // the rows tell when it serves; the catalog, which makes it ready, may wait for the other one
		stopped = slices.DeleteFunc(stopped, func(s *rig.Host) bool { return s == h })
	}
	return stopped
}

// matrixPublish publishes once at a host, which forwards.
func (f *matrix) matrixPublish(h *rig.Host, queue string) (*tierqv1.PublishResponse, error) {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
	defer cancel()
	books := f.published[queue]
	books.Sent++
	res, err := h.Stubs().Queue.Publish(ctx, connect.NewRequest(&tierqv1.PublishRequest{Queue: queue,
		Messages: []*tierqv1.OutMessage{{Body: []byte("x")}}}))
	if err != nil {
		return nil, err
	}
	if res.Msg.Results[0].Code == 0 {
		books.Acknowledged++
	}
	return res.Msg, nil
}

// checkUnreachable is checkRow while no full host runs: the witness, which does, serves nobody.
func (f *matrix) checkUnreachable(r matrixRow) {
	f.T.Helper()
	require.Equal(f.T, matrixRow{r.queue, r.down, "unreachable", "-", "-", "no"}, r)
	for _, h := range f.Full() {
		rig.Eventually(f.T, 60*time.Second, fmt.Sprintf("%+v", r), func() error {
			_, err := f.matrixPublish(h, r.queue)
			require.Error(f.T, err)
			require.Zero(f.T, rig.CodeOf(err), "nobody answers")
			if connect.CodeOf(err) != connect.CodeUnavailable {
				return err // of a connection from before, which broke under the request
			}
			return nil
		})
	}
	_, err := f.Hosts[len(f.Hosts)-1].Get("/healthz")
	require.NoError(f.T, err, "the witness waits")
}

// checkRow waits until a row's outcome is there: an election and the leaving of the in-sync set take a moment.
func (f *matrix) checkRow(r matrixRow) {
	f.T.Helper()
	var up *rig.Host
	for _, h := range f.Full() {
		if h.Running() {
			up = h
		}
	}
	if up == nil {
		f.checkUnreachable(r)
		return
	}
	rig.Eventually(f.T, 60*time.Second, fmt.Sprintf("%+v", r), func() error {
		res, err := f.matrixPublish(up, r.queue)
		publish, copies := "OK", "-"
		if err != nil {
			publish = rig.CodeOf(err).String()
		} else {
			copies = fmt.Sprint(res.DataCopies)
			if res.Warning != 0 {
				publish = "OK, FOLLOWER_LAG"
			}
		}
		if publish != r.publish || copies != r.copies {
			return fmt.Errorf("publish: %s, copies %s (%v)", publish, copies, err)
		}
		return nil
	})
	rig.Eventually(f.T, 60*time.Second, fmt.Sprintf("the state of %+v", r), func() error {
		metrics, err := up.Get("/metrics")
		if want := fmt.Sprintf("tierq_quorum_state{partition=\"0\",queue=%q} %s\n", r.queue, r.state); err == nil && !strings.Contains(string(metrics), want) {
			for line := range strings.Lines(string(metrics)) {
				if strings.HasPrefix(line, "tierq_quorum_state{") {
					err = fmt.Errorf("%w%s", rig.ErrNotYet, line)
				}
			}
		}
		return err
	})
	deliver := func() (err error) {
		for _, h := range f.Full() {
			if !h.Running() {
				continue
			}
			var m *tierqv1.Message
			if m, err = h.Receive(r.queue, "g", time.Minute); err != nil {
				continue // not the home
			}
			f.published[r.queue].Deliveries++
			res, err := h.Settle("ack", r.queue, "g", m.Receipt)
			if err == nil && res.Code != 0 {
				err = fmt.Errorf("ack: %s", res.Text)
			}
			return err
		}
		return err
	}
	if r.deliver == "yes" {
		rig.Eventually(f.T, 60*time.Second, fmt.Sprintf("deliver and ack of %+v", r), deliver)
		return
	}
	rig.Eventually(f.T, 60*time.Second, fmt.Sprintf("no delivery of %+v", r), func() error {
		if err := deliver(); err == nil {
			return rig.ErrNotYet
		}
		return nil
	})
}
