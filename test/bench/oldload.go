package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"syscall"
)

// One program cannot have two versions of the client. So this command is built a second time, in the source tree of the
// older TierQ, and that build takes the older TierQ's turns.

// older is the system whose turns -old-source hands over.
const older = "old"

// buildOldLoad builds this command into dir, with the packages of the older source tree.
func buildOldLoad(ctx context.Context, o *options, dir string) error {
	module, err := os.MkdirTemp(filepath.Join(o.oldSource, "test"), "bench-")
	if err != nil {
		return fmt.Errorf("-old-source: %w", err)
	}
	defer os.RemoveAll(module)
	if err := os.CopyFS(module, os.DirFS(".")); err != nil {
		return err
	}
	o.oldLoad = filepath.Join(dir, "old-load")
	build := exec.CommandContext(ctx, "go", "build", "-mod=mod", "-buildvcs=false", "-o", o.oldLoad, ".")
	build.Dir, build.Stderr = module, os.Stderr
	if err := build.Run(); err != nil {
		return fmt.Errorf("build the load with the older client: %w", err)
	}
	return nil
}

// turnResults are what a turn of the other build has given, in the order of the rows.
type turnResults struct {
	Version  string
	Outcomes []outcome
}

// oldTurn has the other build run the rows of one part, with this run's flags.
func (b *bench) oldTurn(ctx context.Context, s system, rows []row) {
	file := filepath.Join(b.dir, "old-turn.json")
	profiles := unless(b.profiles == "", filepath.Join(b.profiles, fmt.Sprint("old-round", b.round+1)))
	cmd := exec.CommandContext(ctx, b.oldLoad, append(slices.Clone(b.args), "-only="+subject, "-tierq="+b.old,
		"-old-source=", "-rtt=0", "-rounds=1", "-profiles="+profiles, "-turn="+rows[0].part, "-results="+file)...)
	cmd.Stderr, cmd.Cancel = os.Stderr, func() error { return cmd.Process.Signal(syscall.SIGTERM) }
	var got turnResults
	err := cmd.Run()
	if err == nil {
		data, errRead := os.ReadFile(file)
		err = errors.Join(errRead, json.Unmarshal(data, &got))
	}
	if ctx.Err() != nil {
		return
	}
	if err != nil {
		got.Outcomes = slices.Repeat([]outcome{{err: fmt.Errorf("the older load: %w", err)}}, len(rows))
	}
	b.results.versions[s.name] = got.Version
	for i, r := range rows {
		b.results.add(s.name, r, got.Outcomes[i])
		b.print(s, r.name, got.Outcomes[i])
	}
}

// writeTurn is the other build's side of oldTurn.
func (b *bench) writeTurn(rows []row) error {
	got := turnResults{Version: b.results.versions[subject]}
	for _, r := range rows {
		got.Outcomes = append(got.Outcomes, b.results.rounds[cell{subject, r}]...)
	}
	data, err := json.Marshal(got)
	return errors.Join(err, os.WriteFile(b.resultsFile, data, 0o600))
}

// fields lists an outcome for JSON. failure stands for its error.
func (o *outcome) fields(failure *string) *[15]any {
	c := &o.counts
	return &[...]any{
		failure, &o.note, &o.rate, &o.p50, &o.p99, &o.worst, &o.cores, &o.peakBytes, &o.serverCPU, &o.loadCPU,
		&c.raftMessages, &c.fsyncs, &c.switches, &c.allocatedBytes, &c.writtenBytes,
	}
}

func (o *outcome) MarshalJSON() ([]byte, error) {
	var failure string
	if o.err != nil {
		failure = o.err.Error()
	}
	return json.Marshal(o.fields(&failure))
}

func (o *outcome) UnmarshalJSON(data []byte) error {
	var failure string
	err := json.Unmarshal(data, o.fields(&failure))
	if failure != "" {
		o.err = errors.New(failure)
	}
	return err
}
