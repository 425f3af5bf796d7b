package main

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"
)

// counts are what the servers have done. They vary far less between runs than rates do. Only context switches and
// the bytes that reach the disk are known of every system.
type counts struct{ raftMessages, fsyncs, switches, allocatedBytes, writtenBytes float64 }

// The series of /metrics that counts are read from. The floor and the bare engine use TierQ's names.
const (
	raftMessagesSeries = "dragonboat_transport_received_message_total"
	fsyncsSeries       = "tierq_wal_fsync_seconds_count"
	allocatedSeries    = "go_memstats_alloc_bytes_total"
)

// since returns what was counted after from, for each of so many messages.
func (c counts) since(from counts, messages int64) counts {
	n := float64(messages)
	return counts{
		raftMessages: (c.raftMessages - from.raftMessages) / n, fsyncs: (c.fsyncs - from.fsyncs) / n,
		switches: (c.switches - from.switches) / n, allocatedBytes: (c.allocatedBytes - from.allocatedBytes) / n,
		writtenBytes: (c.writtenBytes - from.writtenBytes) / n,
	}
}

func (c counts) String() string {
	text := func(v float64) string {
		switch {
		case v <= 0:
			return none
		case v >= 10:
			return thousands(v)
		}
		return strconv.FormatFloat(v, 'g', 2, 64)
	}
	return strings.Join([]string{
		text(c.raftMessages), text(c.fsyncs), text(c.switches), text(c.allocatedBytes), text(c.writtenBytes),
	}, "; ")
}

// counts sums the counters of all processes.
func (s *servers) counts() (c counts, err error) {
	c.writtenBytes = deviceWrittenBytes(s.dir)
	for _, pid := range s.pids {
		threads, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/status", pid)) // The pattern is valid.
		for _, thread := range threads {
			status, err := os.ReadFile(thread)
			if err != nil && !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, syscall.ESRCH) { // A thread may end.
				return counts{}, err
			}
			c.switches += sumOf(status, "voluntary_ctxt_switches:") + sumOf(status, "nonvoluntary_ctxt_switches:")
		}
	}
	for _, admin := range s.admins {
		page, err := fetch("http://" + admin + "/metrics")
		if err != nil {
			return counts{}, err
		}
		c.raftMessages += sumOf(page, raftMessagesSeries)
		c.fsyncs += sumOf(page, fsyncsSeries)
		c.allocatedBytes += sumOf(page, allocatedSeries)
	}
	return c, nil
}

// sumOf adds the numbers of the lines that hold just a name and a number.
func sumOf(text []byte, name string) (sum float64) {
	for line := range strings.Lines(string(text)) {
		if rest, ok := strings.CutPrefix(line, name); ok {
			n, _ := strconv.ParseFloat(strings.TrimSpace(rest), 64) // A longer name gives 0.
			sum += n
		}
	}
	return sum
}

func fetch(url string) ([]byte, error) {
	// Compressing the page would allocate more than thousands of publishes do.
	c := http.Client{Timeout: 10 * time.Second, Transport: &http.Transport{DisableCompression: true}}
	defer c.CloseIdleConnections()
	res, err := c.Get(url)
	if err != nil {
		return nil, err
	}
	defer res.Body.Close()
	if res.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("%s: %s", url, res.Status)
	}
	return io.ReadAll(res.Body)
}
