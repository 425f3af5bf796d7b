package api

import (
	"time"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

// Health is what the fleet holds of a host. The fields are those of tierqv1.Host, and the zero value says nothing.
type Health struct {
	State, Cause string
	Delay        time.Duration
	Recovering   bool
}

// SlowLink says that the Raft link between two hosts loses packets, or that its round trip is too long for a commit.
type SlowLink struct{ A, B uint64 }

// addHealth gives a host of the status its health, its relays and its slow links.
func (f Fleet) addHealth(out *tierqv1.Host, h Health) {
	out.Health, out.HealthCause, out.Recovering = h.State, h.Cause, h.Recovering
	out.HealthDelayMs = uint64(h.Delay.Milliseconds())
	for _, l := range f.CutLinks {
		if l.To == out.Id && l.Relay != 0 {
			out.PeerRelays = append(out.PeerRelays, &tierqv1.PeerRelay{FromHost: l.From, ViaHost: l.Relay})
		}
	}
	for _, l := range f.SlowLinks {
		switch out.Id {
		case l.A:
			out.RaftSlowWith = append(out.RaftSlowWith, l.B)
		case l.B:
			out.RaftSlowWith = append(out.RaftSlowWith, l.A)
		}
	}
}
