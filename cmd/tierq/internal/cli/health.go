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

// unhealthyHostsError is an error that hosts in trouble may have caused.
type unhealthyHostsError struct {
	error
	hosts string
}

func (e *unhealthyHostsError) Unwrap() error { return e.error }

// healthLookupTimeout is how long a command that has failed asks for the hosts in trouble, also after its --timeout.
const healthLookupTimeout = 500 * time.Millisecond

// withUnhealthyHosts adds the hosts that are in trouble to an error that says only that a quorum or a host is missing.
func withUnhealthyHosts(ctx context.Context, o client.Options, err error) error {
	switch e := code.Of(err); {
	case e == nil || errors.Is(ctx.Err(), context.Canceled):
		return err
	case e.Code != code.QuorumLost && e.Code != code.NoLeader && e.Code != code.DeadlineExceeded:
		return err
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), healthLookupTimeout)
	defer cancel()
	st, _ := statusAt(ctx, o, o.Addrs[0]) // The error is of use without the hosts.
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

// NoteStaleCatalog says on stderr if a list from the catalog may be old. It returns the fleet's status, or nil.
func (a *App) NoteStaleCatalog(ctx context.Context, c *client.Client) *tierqv1.FleetStatusResponse {
	ctx, cancel := context.WithTimeout(ctx, HostTimeout)
	defer cancel()
	st, err := c.FleetStatus(ctx) // The list is of use without the note.
	if err == nil && isCutOff(st) {
		a.Note(fmt.Sprintf("host %d cannot reach a majority of the hosts, so its list may be out of date: run "+
			"`tierq doctor`",
			st.Host))
	}
	return st
}

// HasLeader says whether a partition's leader is more than a name that its replicas remember.
func HasLeader(p *tierqv1.Partition) bool {
	return p.LeaderHost != 0 && doctor.QuorumName(p.QuorumState) != "electing"
}

// FillDataCopies completes what only a partition's leader knows: how many full replicas are in sync. It asks side by side,
// and no address that is mute. A leader that does not answer leaves the figure at 0.
func (a *App) FillDataCopies(ctx context.Context, q *tierqv1.Queue, mute map[string]bool) {
	led := map[string][]int{}
	for i, p := range q.Partitions {
		if p.DataCopies == 0 && p.LeaderApi != "" && HasLeader(p) && !mute[p.LeaderApi] {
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
