package main

import (
	"cmp"
	"errors"
	"sync"
	"syscall"
	"time"
)

// meter takes time and CPU over the measured part of a row, and its profiles.
type meter struct {
	servers *servers
	// profile is how the names of the profiles' files begin; empty for none.
	profile string

	running    bool
	profiles   *profiles
	from, till reading
	err        error
}

// reading is the state of all counters at one moment.
type reading struct {
	at            time.Time
	servers, load time.Duration
	messages      int64
	peakBytes     float64
	// counts waits for the servers' counts. They are read beside the load, and equally late at the start and the stop.
	counts func() (counts, error)
}

// start begins the measured part, after so many messages.
func (m *meter) start(messages int64) {
	if m.profile != "" {
		m.profiles, m.err = startProfiles(m.profile, m.servers.admins)
	}
	m.from, m.running = m.read(messages), true
}

// stop ends the measured part, if it is running.
func (m *meter) stop(messages int64) {
	if !m.running {
		return
	}
	m.till, m.running = m.read(messages), false
	if m.profiles != nil {
		m.err = cmp.Or(m.err, m.profiles.stop())
	}
}

func (m *meter) read(messages int64) reading {
	servers, err := m.servers.cpu()
	peak, errPeak := m.servers.peakBytes()
	var self syscall.Rusage
	m.err = cmp.Or(m.err, err, errPeak, syscall.Getrusage(syscall.RUSAGE_SELF, &self))
	load := time.Duration(self.Utime.Nano() + self.Stime.Nano())
	counts := sync.OnceValues(m.servers.counts)
	go func() { _, _ = counts() }()
	return reading{at: time.Now(), servers: servers, load: load, messages: messages, peakBytes: peak, counts: counts}
}

var errNoMessage = errors.New("no message got through")

// figures gives the rate and the CPU time of a message between start and stop.
func (m *meter) figures() (figures, error) {
	n := m.till.messages - m.from.messages
	if m.err != nil || n <= 0 {
		return figures{}, cmp.Or(m.err, errNoMessage)
	}
	from, errFrom := m.from.counts()
	till, errTill := m.till.counts()
	return figures{
		rate:      float64(n) / m.till.at.Sub(m.from.at).Seconds(),
		serverCPU: (m.till.servers - m.from.servers) / time.Duration(n),
		loadCPU:   (m.till.load - m.from.load) / time.Duration(n),
		cores:     float64(m.till.servers-m.from.servers) / float64(m.till.at.Sub(m.from.at)),
		peakBytes: m.till.peakBytes,
		counts:    till.since(from, n),
	}, cmp.Or(errFrom, errTill)
}
