package main

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/tierq/tierq/node/doctor"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/queue/code"
)

const (
	// hostPatience is how long one host may take for a look that it answers from memory.
	hostPatience = 2 * time.Second
	// headStart is how long an address is asked alone, before the next one is asked too.
	headStart = 200 * time.Millisecond
)

// fitness is how well a host would serve a command.
type fitness uint8

const (
	unanswered fitness = iota
	cutOff
	fit
)

// fittestFirst returns the addresses, beginning with the first fit one, or else with one that is cut off. A host that
// hangs still accepts connections, and would cost each of a command's clients half of its time.
func fittestFirst(addrs []string, patience time.Duration, ask func(context.Context, string) fitness) []string {
	if len(addrs) < 2 {
		return addrs
	}
	var asking sync.WaitGroup
	defer asking.Wait()
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	type result struct {
		index int
		fitness
	}
	results, best := make(chan result, len(addrs)), result{}
	for asked, answered := 0, 0; answered < len(addrs) && best.fitness != fit && ctx.Err() == nil; {
		if i := asked; i < len(addrs) {
			asked++
			asking.Go(func() { results <- result{i, ask(ctx, addrs[i])} })
		}
		select {
		case r := <-results:
			if answered++; r.fitness > best.fitness {
				best = r
			}
		case <-time.After(headStart):
			if asked == len(addrs) && best.fitness == cutOff {
				cancel()
			}
		case <-ctx.Done():
		}
	}
	return slices.Concat(addrs[best.index:], addrs[:best.index])
}

// orderAddresses puts the fittest address first. Only the first call of a run asks.
func (a *app) orderAddresses(o client.Options) []string {
	if a.ordered == nil {
		patience := min(hostPatience, a.tryFor(time.Hour)/2)
		a.ordered = fittestFirst(o.Addrs, patience, func(ctx context.Context, addr string) fitness {
			st, err := statusAt(ctx, o, addr)
			switch e := code.Of(err); {
			case err == nil && (isCutOff(st) || isStalled(st)):
				return cutOff
			case err == nil || e != nil && !isUnreachable(e): // A refusal of the token is an answer.
				return fit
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
	return withOptions(ctx, o, f)
}

// atHost is atAddress with the program's options, within hostPatience.
func (a *app) atHost(ctx context.Context, addr string, f func(context.Context, *client.Client) error) error {
	o, err := a.options()
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, hostPatience)
	defer cancel()
	return atAddress(ctx, o, addr, f)
}
