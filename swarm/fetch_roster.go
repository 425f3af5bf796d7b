package swarm

import (
	"cmp"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// busyRest is how long a busy source is not asked for messages.
const busyRest = time.Second

// supplier is what a fetch knows of one source.
type supplier struct {
	host  uint64
	bytes atomic.Uint64
	parts atomic.Uint64

	// The roster guards the other fields.
	leftOut        Fault
	lastErr        error
	restsUntil     time.Time
	asked, pending uint64 // bytes of all reads, and of unanswered reads
}

// roster shares the reads of a fetch among its sources.
//
// The leader serves at most half of the bytes while another source is available, so a slow follower slows the fetch.
type roster struct {
	mu    sync.Mutex
	known []*supplier
}

// usable returns the hosts that are not left out, in the given order.
func (r *roster) usable(hosts []uint64) (out []*supplier) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, host := range hosts {
		at := slices.IndexFunc(r.known, func(s *supplier) bool { return s.host == host })
		if at < 0 {
			at, r.known = len(r.known), append(r.known, &supplier{host: host})
		}
		if r.known[at].leftOut == "" {
			out = append(out, r.known[at])
		}
	}
	return out
}

// assign gives a read to the source with the least unanswered bytes, or to the lister if no host can serve. The last
// host is the leader's. While another source serves, that host gets no read that takes its share above a half.
func (r *roster) assign(hosts []uint64, lister *supplier, bytes uint64) *supplier {
	able := r.usable(hosts)
	r.mu.Lock()
	defer r.mu.Unlock()
	total := bytes
	for _, s := range r.known {
		total += s.asked
	}
	able = slices.DeleteFunc(able, func(s *supplier) bool {
		return time.Now().Before(s.restsUntil) || s.host == hosts[len(hosts)-1] && s.asked+bytes > total/2
	})
	best := lister
	if len(able) > 0 {
		best = slices.MinFunc(able, func(a, b *supplier) int {
			return cmp.Or(cmp.Compare(a.pending, b.pending), cmp.Compare(a.asked, b.asked))
		})
	}
	best.asked += bytes
	best.pending += bytes
	return best
}

func (r *roster) answered(s *supplier, bytes uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	s.pending -= bytes
}

// note lets a source rest, or leaves the source out if the error has a fault. It returns false for a source that is
// left out already.
func (r *roster) note(s *supplier, e *sourceError) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if s.leftOut != "" {
		return false
	}
	s.leftOut, s.lastErr, s.restsUntil = e.fault, e, time.Now().Add(busyRest)
	return true
}

func (r *roster) reasons() (text string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, s := range r.known {
		if s.lastErr != nil {
			text += "; " + s.lastErr.Error()
		}
	}
	return text
}

func (r *roster) progress() (out []SourceProgress) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, s := range r.known {
		out = append(out, SourceProgress{s.host, s.bytes.Load(), string(s.leftOut)})
	}
	return out
}
