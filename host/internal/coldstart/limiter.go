package coldstart

import (
	"sync"
	"time"
)

const (
	// A wake that takes longer than slowWake is slow. One that takes longer than starvedWake shows that the host lacks
	// CPU.
	slowWake, starvedWake = 100 * time.Millisecond, 250 * time.Millisecond
	longestWakePause      = 10 * time.Second
)

// wakeLimiter slows wakes down on an overloaded host. Each wake occupies a slot, and the limiter keeps that slot empty
// for a while after the wake has ended (see wakePause).
//
// A short stall, such as a garbage collection, makes all wakes that are under way slow. Such a stall must not block new
// wakes for long. The limiter therefore gives only a short pause to the last of those wakes to end. The next wake takes
// that slot, and shows whether the host is still slow. Each quick wake also shortens the pause of one slot that a slow
// wake has left empty.
type wakeLimiter struct {
	mu       sync.Mutex
	underWay int
	paused   map[*time.Timer]bool // the pauses of slow wakes
}

// begin counts a wake that has taken a slot. When the wake is over, the caller calls the returned function with the
// number of running replicas. The limiter then pauses, and calls the function free to release the slot.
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

// wakePause returns how long a wake's slot stays empty after the wake has ended. The arguments are the duration of the
// wake and the number of running replicas.
//
// A woken shard costs CPU until it goes cold again. If a host woke shards faster than they go cold, it would run out of
// CPU and send its heartbeats too late. Then no shard could finish its work. The pause therefore grows with the number
// of running replicas above SoftLimit, and grows faster if the wake was slow.
//
// A host that lacks CPU cannot run even SoftLimit replicas. So a wake that took longer than starvedWake causes a pause
// as soon as more than twice MinSoftLimit replicas run. That keeps the duration of a wake well below an election
// timeout.
func wakePause(took time.Duration, running int) time.Duration {
	load := float64(running) / SoftLimit
	pause := float64(took) * max(load*load-1, 0) * max(float64(took)/float64(slowWake), 1)
	if late := float64(took) / float64(starvedWake); running > 2*MinSoftLimit {
		pause = max(pause, float64(took)*(late*late-1))
	}
	return time.Duration(min(pause, float64(longestWakePause)))
}

const (
	// SoftLimit is the number of running replicas above which idle ones are stopped after about a second. Each start
	// and stop makes dragonboat walk all running replicas, so the limit falls to MinSoftLimit as wakes become frequent.
	SoftLimit, MinSoftLimit = 256, 32
)
