//go:build linux

package rig

import (
	"bytes"
	"errors"
	"io"
	"net/http"
	"os"
	"strings"
)

// Tail returns the last lines of a file.
func Tail(path string, lines int) string {
	raw, err := os.ReadFile(path)
	if err != nil {
		return err.Error()
	}
	all := bytes.Split(bytes.TrimRight(raw, "\n"), []byte("\n"))
	return string(bytes.Join(all[max(0, len(all)-lines):], []byte("\n")))
}

// Panicked returns the first line of a panic in h's log.
func (h *Host) Panicked() string {
	raw, err := os.ReadFile(h.Log)
	if err != nil {
		return ""
	}
	for line := range strings.Lines(string(raw)) {
		if strings.HasPrefix(line, "panic:") || strings.HasPrefix(line, "fatal error:") ||
			strings.Contains(line, `"level":"panic"`) || strings.Contains(line, `"level":"fatal"`) {
			return strings.TrimSpace(line)
		}
	}
	return ""
}

// keepStacks writes what h's goroutines are doing beside its log.
func (h *Host) keepStacks() {
	c := http.Client{Timeout: CallTime}
	res, err := c.Get("http://" + h.Admin + "/debug/pprof/goroutine?debug=2")
	if err != nil {
		h.Fleet.T.Logf("host %d does not show its stacks: %v", h.ID, err)
		return
	}
	defer res.Body.Close()
	stacks, err := io.ReadAll(res.Body)
	if err = errors.Join(err, os.WriteFile(h.Log+".stacks", stacks, 0o600)); err != nil {
		h.Fleet.T.Logf("host %d's stacks are not kept: %v", h.ID, err)
	}
}
