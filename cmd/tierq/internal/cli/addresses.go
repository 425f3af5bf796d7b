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
	// HostTimeout is how long one host may take for a look that it answers from memory.
	HostTimeout = 2 * time.Second
	// headStart is how long an address is asked alone, before the next one is asked too.
	headStart = 200 * time.Millisecond
)

// hostRank is how well a host would serve a command.
type hostRank uint8

const (
	unanswered hostRank = iota
	cutOff
	healthy
)

// bestFirst returns the addresses, beginning with the first fit one, or else with one that is cut off. A host that
// hangs still accepts connections, and would cost each of a command's clients half of its time.
func bestFirst(addrs []string, patience time.Duration, ask func(context.Context, string) hostRank) []string {
	if len(addrs) < 2 {
		return addrs
	}
	var asking sync.WaitGroup
	defer asking.Wait()
	ctx, cancel := context.WithTimeout(context.Background(), patience)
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

// orderAddresses puts the fittest address first. Only the first call of a run asks.
func (a *App) orderAddresses(o client.Options) []string {
	if a.ordered == nil {
		patience := min(HostTimeout, a.TimeoutOr(time.Hour)/2)
		a.ordered = bestFirst(o.Addrs, patience, func(ctx context.Context, addr string) hostRank {
			st, err := statusAt(ctx, o, addr)
			switch e := code.Of(err); {
			case err == nil && (isCutOff(st) || isStalled(st)):
				return cutOff
			case err == nil || e != nil && !IsUnreachable(e): // A refusal of the token is an answer.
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

// isCutOff says whether the host that answers and those that Raft links it with are a minority.
func isCutOff(st *tierqv1.FleetStatusResponse) bool {
	cuts, linked := doctor.CutsOf(st.Hosts), 0
	for _, h := range st.Hosts {
		if h.Runs() && !cuts[[2]uint64{st.Host, h.Id}] {
			linked++
		}
	}
	return 2*linked < len(st.Hosts)
}

// atAddress runs f with a client of one host.
func atAddress(
	ctx context.Context, o client.Options, addr string, f func(context.Context, *client.Client) error,
) error {
	o.Addrs, o.FailFast = []string{addr}, true
	return WithNewClient(ctx, o, f)
}

// WithHostClient is atAddress with the program's options, within hostPatience.
func (a *App) WithHostClient(ctx context.Context, addr string, f func(context.Context, *client.Client) error) error {
	o, err := a.ClientOptions()
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, HostTimeout)
	defer cancel()
	return atAddress(ctx, o, addr, f)
}

// RunbookLink returns the address of an entry, such as RB-15, in the console of the host that the command asks first.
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

// isStalled says whether the host that answers is stalled.
func isStalled(st *tierqv1.FleetStatusResponse) bool {
	return slices.ContainsFunc(st.Hosts, func(h *tierqv1.Host) bool { return h.Id == st.Host && h.Stalled() })
}
