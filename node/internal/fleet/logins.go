package fleet

import (
	"context"
	"net/http"
	"sync/atomic"
	"time"

	"github.com/tierq/tierq/host/catalog"
)

const (
	// takesLoginsPath answers 204 on a host that passes its health check and has the keys of all its issuers.
	takesLoginsPath = "/tierq.peer.v1.LoginService/TakesLogins"
	// loginPoll is how often a host without keys asks the other hosts, and how long it waits for each.
	loginPoll = time.Second
)

// Logins decides whether a host that lacks an issuer's keys fails its health checks. It does so only while another host
// passes its own check with all keys, so an issuer's outage never takes all hosts out of a load balancer.
type Logins struct {
	member    *Member
	lacksKeys func() bool
	stays     atomic.Bool // the last poll has found no reason to fail the checks
}

// NewLogins takes whether this host lacks the keys of some issuer.
func NewLogins(m *Member, lacksKeys func() bool) *Logins {
	return &Logins{member: m, lacksKeys: lacksKeys}
}

// BetterElsewhere reports whether the health checks must fail. It does not wait.
func (l *Logins) BetterElsewhere() bool { return l.lacksKeys() && !l.stays.Load() }

// Mount answers the other hosts. serving is the host's health check.
func (l *Logins) Mount(serving func() bool) {
	l.member.raft.Peers().Handle(takesLoginsPath, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		if l.lacksKeys() || !serving() {
			w.WriteHeader(http.StatusConflict)
			return
		}
		w.WriteHeader(http.StatusNoContent)
	}))
}

// Run asks the other hosts while this host lacks keys, until ctx ends.
func (l *Logins) Run(ctx context.Context) {
	for {
		select {
		case <-time.After(loginPoll):
			l.stays.Store(!l.lacksKeys() || !l.otherTakesLogins(ctx))
		case <-ctx.Done():
			return
		}
	}
}

func (l *Logins) otherTakesLogins(ctx context.Context) bool {
	m := l.member
	if m.raft.AwaitReady(ctx) != nil {
		return false
	}
	for _, h := range m.View().Hosts() {
		if h.ID != m.id && h.Role == catalog.HostFull && m.Alive(h.ID) && l.takesLogins(ctx, h.ID) {
			return true
		}
	}
	return false
}

func (l *Logins) takesLogins(ctx context.Context, host uint64) bool {
	ctx, cancel := context.WithTimeout(ctx, loginPoll)
	defer cancel()
	client, base := l.member.raft.Peers().Client(host)
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, base+takesLoginsPath, nil)
	if err != nil {
		return false
	}
	resp, err := client.Do(req)
	if err != nil {
		return false
	}
	defer resp.Body.Close()
	return resp.StatusCode == http.StatusNoContent
}
