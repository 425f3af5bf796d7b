package coldstart

import (
	"sync"
	"time"
)

const (
	// A wake is slow above slowWake, and shows a starved host above starvedWake.
	slowWake, starvedWake = 100 * time.Millisecond, 250 * time.Millisecond
	longestWakePause      = 10 * time.Second
)

// wakeLimiter keeps the slots of ended wakes empty for as long as the host needs. A stall that passes, such as a
// collection of garbage, makes all wakes under way slow. So the last of them leaves its slot to a probe, and each quick
// wake cuts the pause of a slow one short.
type wakeLimiter struct {
	mu       sync.Mutex
	underWay int
	paused   map[*time.Timer]bool // of slow wakes
}

// begin counts a wake that has taken a slot. Its end is given the replicas that run, and calls free after a pause.
func (p *wakeLimiter) begin(free func()) (end func(running int)) {
	began := time.Now()
	p.mu.Lock()
	defer p.mu.Unlock()
	p.underWay++
	return func(running int) { p.end(time.Since(began), running, free) }
}

func (p *wakeLimiter) end(took time.Duration, running int, free func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.underWay--; took > slowWake && p.underWay > 0 {
		p.pauseLocked(wakePause(took, running), free)
		return
	}
	pause := wakePause(min(took, slowWake), running)
	time.AfterFunc(pause, free)
	if took > slowWake {
		return
	}
	for timer := range p.paused {
		if delete(p.paused, timer); timer.Stop() {
			timer.Reset(pause)
			return
		}
	}
}

func (p *wakeLimiter) pauseLocked(pause time.Duration, free func()) {
	if p.paused == nil {
		p.paused = map[*time.Timer]bool{}
	}
	var timer *time.Timer
	timer = time.AfterFunc(pause, func() {
		p.mu.Lock()
		delete(p.paused, timer)
		p.mu.Unlock()
		free()
	})
	p.paused[timer] = true
}

// wakePause is for how long a wake's slot stays empty. A woken shard costs CPU until it stops again. A host that woke
// shards faster than they finish would miss its heartbeats, and then no shard would finish. So the pause grows with
// the replicas that run beyond the crowd, and more steeply once wakes are slow. A starved host cannot carry even the
// crowd: there the pause keeps the time of a wake well below an election timeout.
func wakePause(took time.Duration, running int) time.Duration {
	load := float64(running) / SoftLimit
	pause := float64(took) * max(load*load-1, 0) * max(float64(took)/float64(slowWake), 1)
	if late := float64(took) / float64(starvedWake); running > 2*MinSoftLimit {
		pause = max(pause, float64(took)*(late*late-1))
	}
	return time.Duration(min(pause, float64(longestWakePause)))
}

const (
	// SoftLimit is the number of running replicas above which idle ones stop after leastIdle. Each start and stop costs the
	// engine a walk of all running replicas, so the number falls to leastCrowd as wakes become frequent (crowdAt).
	SoftLimit, MinSoftLimit = 256, 32
)
