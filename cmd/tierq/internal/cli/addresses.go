package cli

import (
	"context"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/tierq/tierq/node/doctor"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/queue/code"
)

const (
	// HostTimeout is the time limit for a request that a single host answers from memory, such as its status.
	HostTimeout = 2 * time.Second
	// headStart is how long bestFirst waits for one address before it also probes the next one.
	headStart = 200 * time.Millisecond
)

// hostRank says how well a host would serve a command. A higher rank is better.
type hostRank uint8

const (
	unanswered hostRank = iota
	cutOff              // The host answers, but is stalled or cannot reach a majority.
	healthy
)

// bestFirst probes each address by calling the function ask, and rotates the list so that it begins with the first
// healthy host. If no host is healthy, the list begins with a host that is cut off but answers. The probe is needed
// because a hanging host still accepts connections, and would use up half of the timeout of each client that the
// command creates.
func bestFirst(addrs []string, timeout time.Duration, ask func(context.Context, string) hostRank) []string {
	if len(addrs) < 2 {
		return addrs
	}
	var asking sync.WaitGroup
	defer asking.Wait()
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	type result struct {
		index int
		hostRank
	}
	results, best := make(chan result, len(addrs)), result{}
	for asked, answered := 0, 0; answered < len(addrs) && best.hostRank != healthy && ctx.Err() == nil; {
		if i := asked; i < len(addrs) {
			asked++
			asking.Go(func() { results <- result{i, ask(ctx, addrs[i])} })
		}
		select {
		case r := <-results:
			if answered++; r.hostRank > best.hostRank {
				best = r
			}
		case <-time.After(headStart):
			if asked == len(addrs) && best.hostRank == cutOff {
				cancel()
			}
		case <-ctx.Done():
		}
	}
	return slices.Concat(addrs[best.index:], addrs[:best.index])
}

// orderAddresses returns o.Addrs with the best host first. Only the first call of a run probes the hosts, and later
// calls reuse the result.
func (a *App) orderAddresses(o client.Options) []string {
	if a.ordered == nil {
		timeout := min(HostTimeout, a.TimeoutOr(time.Hour)/2)
		a.ordered = bestFirst(o.Addrs, timeout, func(ctx context.Context, addr string) hostRank {
			st, err := statusAt(ctx, o, addr)
			switch e := code.Of(err); {
			case err == nil && (isCutOff(st) || isStalled(st)):
				return cutOff
			case err == nil || e != nil && !IsUnreachable(e): // A host that refuses the token is still reachable.
				return healthy
			}
			return unanswered
		})
	}
	return slices.Clone(a.ordered)
}

func statusAt(ctx context.Context, o client.Options, addr string) (st *tierqv1.FleetStatusResponse, err error) {
	err = atAddress(ctx, o, addr, func(ctx context.Context, c *client.Client) error {
		st, err = c.FleetStatus(ctx)
		return err
	})
	return st, err
}

// isCutOff reports whether the host that sent st is on the minority side of a network partition: together with the
// hosts that it can reach over Raft, it makes up less than half of the fleet.
func isCutOff(st *tierqv1.FleetStatusResponse) bool {
	cuts, linked := doctor.CutsOf(st.Hosts), 0
	for _, h := range st.Hosts {
		if h.Runs() && !cuts[[2]uint64{st.Host, h.Id}] {
			linked++
		}
	}
	return 2*linked < len(st.Hosts)
}

// atAddress runs f with a client that knows only the address addr, and fails at once if that host does not answer.
func atAddress(
	ctx context.Context, o client.Options, addr string, f func(context.Context, *client.Client) error,
) error {
	o.Addrs, o.FailFast = []string{addr}, true
	return WithNewClient(ctx, o, f)
}

// WithHostClient runs f with a client that knows only the address addr, and fails at once if that host does not answer.
// The client's other settings come from the global flags. The context of f ends after HostTimeout.
func (a *App) WithHostClient(ctx context.Context, addr string, f func(context.Context, *client.Client) error) error {
	o, err := a.ClientOptions()
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, HostTimeout)
	defer cancel()
	return atAddress(ctx, o, addr, f)
}

// RunbookLink returns the URL of a runbook entry, such as RB-15. The URL points to the web console of the first host
// that the command contacts.
func (a *App) RunbookLink(entry string) string {
	addrs := append(slices.Clone(a.ordered), SplitList(a.addr)...)
	base := append(addrs, DefaultAddr)[0]
	if !strings.Contains(base, "://") {
		if a.connection().UsesTLS() {
			base = "https://" + base
		} else {
			base = "http://" + base
		}
	}
	return strings.TrimSuffix(base, "/") + "/console/runbook.html#" + strings.ToLower(entry)
}

// isStalled reports whether the host that sent st lists its own health as stalled.
func isStalled(st *tierqv1.FleetStatusResponse) bool {
	return slices.ContainsFunc(st.Hosts, func(h *tierqv1.Host) bool { return h.Id == st.Host && h.Stalled() })
}
