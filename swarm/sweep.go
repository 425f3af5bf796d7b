package swarm

import (
	"context"
	"os"
	"path/filepath"
	"strconv"
	"time"
)

// sweep visits all shards in turn, evenly spread over a period. Its only memory is the last visited shard, which a file
// keeps over restarts. One goroutine owns a sweep.
type sweep struct {
	host   ColdHost
	path   string
	period time.Duration
	visit  func(ctx context.Context, shard uint64)

	last    uint64
	owed    float64 // visits
	counted time.Time
}

func (a *Auditor) newSweep(file string, period time.Duration, visit func(context.Context, uint64)) *sweep {
	// A pass is a tenth shorter than the period, which leaves room for new shards and slow reads.
	s := &sweep{host: a.opts.Cold, path: filepath.Join(a.opts.Dir, file), period: period - period/10, visit: visit}
	raw, _ := os.ReadFile(s.path) // Without the file, the sweep begins anew.
	s.last, _ = strconv.ParseUint(string(raw), 10, 64)
	s.counted = time.Now()
	return s
}

// advance makes the visits that have become due since its last call.
func (s *sweep) advance(ctx context.Context) {
	shards, now := float64(s.host.Shards()), time.Now()
	s.owed = min(s.owed+shards*now.Sub(s.counted).Seconds()/s.period.Seconds(), shards)
	s.counted = now
	from := s.last
	for ; s.owed >= 1; s.owed-- {
		next := s.host.Next(s.last)
		if next == 0 {
			next = s.host.Next(0)
		}
		if s.visit(ctx, next); ctx.Err() != nil {
			break
		}
		s.last = next
	}
	if s.last != from {
		s.save()
	}
}

// save needs no sync, and no report of an error: the records share the directory, and report its faults.
func (s *sweep) save() {
	next := s.path + ".next"
	if os.MkdirAll(filepath.Dir(s.path), 0o700) == nil &&
		os.WriteFile(next, strconv.AppendUint(nil, s.last, 10), 0o600) == nil {
		_ = os.Rename(next, s.path)
	}
}
