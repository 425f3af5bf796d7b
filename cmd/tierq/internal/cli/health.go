package cli

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/tierq/tierq/node/doctor"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/queue/code"
)

// unhealthyHostsError wraps an error with a description of the unhealthy hosts that may have caused it.
type unhealthyHostsError struct {
	error
	hosts string
}

func (e *unhealthyHostsError) Unwrap() error { return e.error }

// healthLookupTimeout is how long a failed command may spend on finding out which hosts are unhealthy. This time is
// granted even if --timeout has already expired.
const healthLookupTimeout = 500 * time.Millisecond

// withUnhealthyHosts adds the likely cause to a lost quorum, a missing leader or a timeout. It fetches the fleet's
// status, and names the hosts that are silent, stalled or not joined yet, and any broken Raft links. Other errors are
// returned unchanged.
func withUnhealthyHosts(ctx context.Context, o client.Options, err error) error {
	switch e := code.Of(err); {
	case e == nil || errors.Is(ctx.Err(), context.Canceled):
		return err
	case e.Code != code.QuorumLost && e.Code != code.NoLeader && e.Code != code.DeadlineExceeded:
		return err
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), healthLookupTimeout)
	defer cancel()
	st, _ := statusAt(ctx, o, o.Addrs[0]) // If the status is unavailable, the caller still gets the original error.
	var silent, stalled []uint64
	var parts []string
	for _, h := range st.GetHosts() {
		if !h.Runs() {
			silent = append(silent, h.Id)
		} else if h.Stalled() {
			stalled = append(stalled, h.Id)
		}
	}
	if len(silent) > 0 {
		parts = append(parts, "silent: "+doctor.HostNames(silent))
	}
	if len(stalled) > 0 {
		parts = append(parts, "stalled: "+doctor.HostNames(stalled))
	}
	if ids := st.GetUnjoinedHosts(); len(ids) > 0 {
		parts = append(parts, "not joined yet: "+doctor.HostNames(ids))
	}
	if len(doctor.CutsOf(st.GetHosts())) > 0 {
		parts = append(parts, "Raft links are cut: run `tierq doctor`")
	}
	if len(parts) == 0 {
		return err
	}
	return &unhealthyHostsError{err, strings.Join(parts, "; ")}
}

// NoteStaleCatalog warns on stderr if the contacted host cannot reach a majority of the hosts. That host's copy of the
// catalog, and so a list of queues, hosts, tenants or tokens, may then be out of date. It returns the fleet's status,
// or nil if the status is unavailable.
func (a *App) NoteStaleCatalog(ctx context.Context, c *client.Client) *tierqv1.FleetStatusResponse {
	ctx, cancel := context.WithTimeout(ctx, HostTimeout)
	defer cancel()
	st, err := c.FleetStatus(ctx) // A failure only means that the note is left out.
	if err == nil && isCutOff(st) {
		a.Note(fmt.Sprintf("host %d cannot reach a majority of the hosts, so its list may be out of date: run "+
			"`tierq doctor`",
			st.Host))
	}
	return st
}

// HasLeader reports whether the partition has a current leader. During an election the replicas still report the
// previous leader, which does not count.
func HasLeader(p *tierqv1.Partition) bool {
	return p.LeaderHost != 0 && doctor.QuorumName(p.QuorumState) != "electing"
}

// FillDataCopies fills in DataCopies, the number of in-sync full replicas, which only a partition's leader knows. It
// asks the leaders of q's partitions concurrently, except for those whose API address is in the given set. DataCopies
// stays 0 if a leader does not answer.
func (a *App) FillDataCopies(ctx context.Context, q *tierqv1.Queue, skip map[string]bool) {
	led := map[string][]int{}
	for i, p := range q.Partitions {
		if p.DataCopies == 0 && p.LeaderApi != "" && HasLeader(p) && !skip[p.LeaderApi] {
			led[p.LeaderApi] = append(led[p.LeaderApi], i)
		}
	}
	var asking sync.WaitGroup
	for addr, partitions := range led {
		asking.Go(func() {
			_ = a.WithHostClient(ctx, addr, func(ctx context.Context, c *client.Client) error {
				at, err := c.DescribeQueue(ctx, q.Name)
				for _, i := range partitions {
					if i < len(at.GetPartitions()) && at.Partitions[i].DataCopies != 0 {
						q.Partitions[i] = at.Partitions[i]
					}
				}
				return err
			})
		})
	}
	asking.Wait()
}
