package node

import (
	"context"
	"errors"
	"os"
	"runtime"
	"runtime/debug"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"github.com/tierq/tierq/host/event"
	"github.com/tierq/tierq/internal/ctxtime"
	"github.com/tierq/tierq/internal/systemd"
	"github.com/tierq/tierq/node/internal/cpulimit"
)

// procs makes GOMAXPROCS at least 4: a blocking fsync holds a scheduler slot, so on two cores two slots would stand
// idle while the disk works. It goes no higher, since Go's default follows a container's CPU limit. A number in the
// environment holds as it is.
func procs() {
	if !procsAreGiven() && runtime.GOMAXPROCS(0) < 4 {
		runtime.GOMAXPROCS(4)
	}
}

func procsAreGiven() bool {
	given, _ := strconv.Atoi(os.Getenv("GOMAXPROCS"))
	return given > 0
}

// resizeLook is how often a host looks whether its container has been resized.
const resizeLook = 10 * time.Second

// followCores chooses GOMAXPROCS anew whenever cores changes, until stop is called. The runtime does that by itself
// only until procs has set a number.
func followCores(cores func() float64, every time.Duration) (stop func()) {
	if procsAreGiven() {
		return func() {}
	}
	ctx, cancel := context.WithCancel(context.Background())
	var following sync.WaitGroup
	last := cores()
	following.Go(func() {
		for ctxtime.Sleep(ctx, every) == nil {
			if now := cores(); now != last {
				last = now
				runtime.SetDefaultGOMAXPROCS()
				procs()
			}
		}
	})
	return func() { cancel(); following.Wait() }
}

// collect lets a host for many shards keep less garbage beside what its replicas hold, unless GOGC says otherwise.
func collect(p Profile) {
	if _, set := os.LookupEnv("GOGC"); p == ProfileManyShards && !set {
		debug.SetGCPercent(manyShardsGC)
	}
}

// manyShardsGC is GOGC in the profile many-shards.
const manyShardsGC = 50

// Run opens one host and serves until ctx ends, then stops it gracefully.
func Run(ctx context.Context, cfg Config, log *zap.Logger) error {
	return RunUntil(ctx, context.Background(), cfg, log)
}

// RunUntil is Run, but the waits of Config.Stop are cut short when patience ends.
func RunUntil(ctx, patience context.Context, cfg Config, log *zap.Logger) error {
	return runUnder(ctx, patience, cfg, log, "")
}

// runUnder is RunUntil, and tells a service manager how the host is doing.
func runUnder(ctx, patience context.Context, cfg Config, log *zap.Logger, manager systemd.Manager) error {
	_ = manager.Status("Opening the data directory") // reportStart logs a manager that does not hear.
	procs()
	defer followCores(cpulimit.Cores, resizeLook)()
	collect(cfg.Profile)
	var opened atomic.Pointer[Node]
	cools := func() bool { return opened.Load() != nil && opened.Load().raft.Cold().On() }
	defer cfg.manageMemory(cools, opened.Load)()
	n, err := Open(cfg, Listeners{}, log)
	if err != nil {
		return err
	}
	opened.Store(n)
	fields := []zap.Field{event.Is("host-serves"), zap.String("version", cfg.Version), zap.String("role", string(cfg.Self().Role)), zap.String("data", cfg.Data)}
	fields = append(fields, zap.Stringer("memory", cfg.memory.limit))
	if a := n.APIAddr(); a != nil {
		fields = append(fields, zap.String("api", a.String()))
	}
	if a := n.AdminAddr(); a != nil {
		fields = append(fields, zap.String("admin", a.String()))
	}
	n.log.Info("host serves", fields...)
	reportStart(ctx, n.raft.Refused(), manager, n.probes.Check(n.arrived), n.log)
	select {
	case <-n.raft.Refused():
		_ = manager.Status("Refused: " + firstReason(n.raft.Refusal()))
		return errors.Join(n.raft.Refusal(), n.Close())
	case <-ctx.Done():
	}
	n.log.Info("host stops: homes are handed over first", event.Is("host-stops"))
	_ = manager.Stopping("Stopping", cfg.Stop.longest()) // The stop goes on without the manager.
	return n.Shutdown(patience)
}
