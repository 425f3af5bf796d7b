//go:build linux

package rig

import (
	"encoding/json"
	"fmt"
	"os"
	"strconv"
	"strings"

	"github.com/stretchr/testify/require"
)

// Series adds up a host's series whose lines begin with a prefix.
func (h *Host) Series(prefix string) (sum float64) {
	raw, err := h.Get("/metrics")
	require.NoError(h.Fleet.T, err)
	for line := range strings.Lines(string(raw)) {
		if strings.HasPrefix(line, prefix) {
			n, err := strconv.ParseFloat(strings.Fields(line)[1], 64)
			require.NoError(h.Fleet.T, err)
			sum += n
		}
	}
	return sum
}

// Events returns the lines of one event in the log of all of a host's processes.
func (h *Host) Events(name string) (found []map[string]any) {
	log, err := os.ReadFile(h.Log)
	require.NoError(h.Fleet.T, err)
	for line := range strings.Lines(string(log)) {
		var fields map[string]any
		if strings.Contains(line, `"event":"`+name+`"`) && json.Unmarshal([]byte(line), &fields) == nil {
			found = append(found, fields)
		}
	}
	return found
}

// AwaitEventCount waits until a host has logged an event more than a number of times.
func (h *Host) AwaitEventCount(name string, above int) {
	Eventually(h.Fleet.T, 5*ReadyWithin, fmt.Sprintf("host %d logs %s", h.ID, name), func() error {
		if len(h.Events(name)) > above {
			return nil
		}
		return ErrNotYet
	})
}

// SumOfSeries adds up the full hosts' counters whose lines begin with a prefix.
func (f *Fleet) SumOfSeries(prefix string) (sum int) {
	for _, h := range f.Full() {
		sum += int(h.Series(prefix))
	}
	return sum
}

// Sleeping counts the sleeping replicas of all hosts that run.
func (f *Fleet) Sleeping() (sum int) {
	for _, h := range f.Hosts {
		if h.Running() {
			sum += h.sleeping()
		}
	}
	return sum
}

// sleeping counts a host's sleeping replicas; 0 if the host does not say.
func (h *Host) sleeping() (n int) {
	raw, _ := h.Get("/metrics")
	_, rest, _ := strings.Cut(string(raw), "\ntierq_replicas_sleeping ")
	_, _ = fmt.Sscan(rest, &n)
	return n
}

// replicas counts the queues of which a host has a replica.
func (h *Host) replicas() (int, error) {
	raw, err := h.Get("/metrics")
	return strings.Count(string(raw), "\ntierq_quorum_state{"), err
}
