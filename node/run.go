package node

import (
	"context"
	"errors"
	"os"
	"runtime"
	"runtime/debug"
	"strconv"
	"sync/atomic"

	"go.uber.org/zap"

	"github.com/tierq/tierq/host/event"
)

// procs makes GOMAXPROCS at least 4: a blocking fsync holds a scheduler slot, so on two cores two slots would stand
// idle while the disk works. It goes no higher, since Go's default follows a container's CPU limit. A number in the
// environment holds as it is.
func procs() {
	if given, _ := strconv.Atoi(os.Getenv("GOMAXPROCS")); given <= 0 && runtime.GOMAXPROCS(0) < 4 {
		runtime.GOMAXPROCS(4)
	}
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
	procs()
	collect(cfg.Profile)
	var opened atomic.Pointer[Node]
	cools := func() bool { return opened.Load() != nil && opened.Load().raft.Cold().On() }
	defer limitGarbage(cfg.Profile, cfg.Self().Role, cools)()
	n, err := Open(cfg, Listeners{}, log)
	if err != nil {
		return err
	}
	opened.Store(n)
	fields := []zap.Field{event.Is("host-serves"), zap.String("version", cfg.Version), zap.String("role", string(cfg.Self().Role)), zap.String("data", cfg.Data)}
	if a := n.APIAddr(); a != nil {
		fields = append(fields, zap.String("api", a.String()))
	}
	if a := n.AdminAddr(); a != nil {
		fields = append(fields, zap.String("admin", a.String()))
	}
	n.log.Info("host serves", fields...)
	select {
	case <-n.raft.Refused():
		return errors.Join(n.raft.Refusal(), n.Close())
	case <-ctx.Done():
	}
	n.log.Info("host stops: homes are handed over first", event.Is("host-stops"))
	return n.Shutdown(patience)
}
