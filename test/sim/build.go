package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"github.com/tierq/tierq/test/sim/internal/overlay"
)

// build compiles ./scenario with the overlay. The overlay changes the runtime, so the first build compiles everything.
func build(ctx context.Context, o options) (*program, error) {
	var env struct{ GOROOT, GOVERSION, GOOS, GOARCH, GOMOD, GOMODCACHE string }
	text, err := goCommand(ctx, "", "env", "-json")
	if err != nil {
		return nil, err
	}
	if err := json.Unmarshal(text, &env); err != nil {
		return nil, fmt.Errorf("go env: %w", err)
	}
	if strings.HasPrefix(env.GOROOT, env.GOMODCACHE+string(filepath.Separator)) {
		return nil, errors.New("the simulation cannot overlay a toolchain that go has downloaded, so install " +
			env.GOVERSION + " itself")
	}
	files, err := overlay.Library(env.GOROOT, env.GOVERSION, env.GOOS+"/"+env.GOARCH)
	if err != nil {
		return nil, err
	}
	if o.dir, err = filepath.Abs(o.dir); err != nil {
		return nil, err
	}
	p := &program{options: o, root: filepath.Dir(env.GOMOD), path: filepath.Join(o.dir, "scenario")}
	// All hosts share this process, so none may tune or watch its memory. They still size themselves by their key.
	embedded := overlay.Edit{File: "node/run.go", Old: "defer cfg.manageMemory(cools, opened.Load)()", New: "_ = cools"}
	// The send queues of 100 hosts do not fit into one machine, so a scenario may shorten them.
	const settings = "host/internal/engine/settings.go"
	if err := files.Apply(p.root, []overlay.Edit{embedded,
		{File: settings, Old: `"SendQueueLength", 2048, 8192}`, New: `"SendQueueLength", 2048, sendQueueLength}`},
		{File: settings, Old: "var softMu ", New: "var sendQueueLength uint64 = 8192\n\nvar softMu "},
		// Each host has its own settings for references, which have no configuration key.
		{File: "host/config.go", Old: "setDefault(&c.MinReferenceBytes, 128)",
			New: "c.MinReferenceBytes, c.SpillAfter = tuneReferences(c.HostID); @"},
		{File: "host/config.go", Old: "func setDefault[",
			New: "var tuneReferences func(uint64) (int, time.Duration)\n\n@"},
	}); err != nil {
		return nil, err
	}
	if o.plants || o.plant != "" {
		if err := addPlants(files, p.root); err != nil {
			return nil, err
		}
	}
	sources := filepath.Join(o.dir, "overlay")
	if err := os.MkdirAll(sources, 0o700); err != nil {
		return nil, err
	}
	defer os.RemoveAll(sources)
	index, err := files.Write(sources)
	if err != nil {
		return nil, err
	}
	args := []string{"build", "-tags=sim", "-overlay", index, "-trimpath", "-buildvcs=false",
		"-gcflags=all=-dwarf=false", "-ldflags=-w", "-o", p.path}
	if o.cover {
		args = append(args, "-cover", "-coverpkg", coveredPackages)
	}
	began := time.Now()
	fmt.Println("building; the first build takes some minutes")
	if _, err := goCommand(ctx, p.root, append(args, "./test/sim/scenario")...); err != nil {
		return nil, err
	}
	fmt.Printf("built in %v\n", time.Since(began).Round(time.Second))
	return p, nil
}

func goCommand(ctx context.Context, dir string, args ...string) ([]byte, error) {
	var stderr bytes.Buffer
	cmd := exec.CommandContext(ctx, "go", args...)
	cmd.Dir, cmd.Stderr, cmd.Env = dir, &stderr, append(os.Environ(), "CGO_ENABLED=0", "GOFLAGS=", "GOGC=400")
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("go %s: %w\n%s", args[0], err, &stderr)
	}
	return out, nil
}
