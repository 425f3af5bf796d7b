package host

import (
	"context"
	"reflect"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/lni/dragonboat/v4"
	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/host/internal/election"
	"github.com/tierq/tierq/host/internal/hosttest"
	"github.com/tierq/tierq/host/internal/moves"
	"github.com/tierq/tierq/internal/fleettest"
)

// closedHost has all parts of a host, but no files, no ports and no Raft engine.
func closedHost(t *testing.T, cfg Config) *RaftHost {
	cfg.EnsureDefaults()
	h := newRaftHost(cfg)
	t.Cleanup(h.tasks.Stop)
	wire(h, nil)
	return h
}

// beforeMoveReport lets a test keep the report of a move's step from the catalog, as a crash would.
func beforeMoveReport(h *RaftHost, before func(catalog.Move, catalog.MoveEvent) error) {
	mover := *hosttest.Field[*moves.Mover](h.reconciler, "mover")
	mover.Catalog = hookedCatalog{h.catalog, func(r *catalog.MoveReport) error {
		return before(catalog.Move{Shard: r.Shard, To: r.To}, r.Event)
	}}
}

type hookedCatalog struct {
	moves.Catalog
	before func(*catalog.MoveReport) error
}

func (c hookedCatalog) Change(ctx context.Context, command catalog.Command) (catalog.Result, error) {
	if err := c.before(command.(*catalog.MoveReport)); err != nil {
		return catalog.Result{}, err
	}
	return c.Catalog.Change(ctx, command)
}

// A field that wire forgets is nil, and would panic only when a rare path uses it.
func TestEveryPartIsWired(t *testing.T) { fleettest.Run(t, testEveryPartIsWired) }

func testEveryPartIsWired(t *testing.T) {
	f := newTestFleet(t, 2, 1)
	h, err := Open(f.config(1))
	require.NoError(t, err)
	defer func() { require.NoError(t, h.Close()) }()

	optional := []string{
		"CacheOptions.OnChange", "Mover.OnLeave", "Clock.ahead", "Reconciler.beforeRemovedReport",
		"Status.refusal",
	}
	// A part keeps settings and callbacks in fields of these names. Config may leave those nil.
	settings := []string{"cfg", "opts", "onHealth", "onEnded", "onHandOver", "onWake", "onInstalled", "fetcher"}
	isPart := func(typ reflect.Type) bool {
		name, ours := strings.CutPrefix(typ.PkgPath(), reflect.TypeFor[RaftHost]().PkgPath())
		// The other packages are libraries with constructors of their own, which wire does not fill.
		libraries := []string{"cold", "datadir", "diskspace", "flow", "health", "lineage", "logpin", "task"}
		part, internal := strings.CutPrefix(name, "/internal/")
		return ours && (name == "" || internal && !slices.Contains(libraries, part))
	}
	seen := map[reflect.Type]bool{}
	var walk func(v reflect.Value)
	walk = func(v reflect.Value) {
		for v.Kind() == reflect.Pointer || v.Kind() == reflect.Interface {
			v = v.Elem()
		}
		if v.Kind() != reflect.Struct || !isPart(v.Type()) || seen[v.Type()] {
			return
		}
		seen[v.Type()] = true
		for field, value := range v.Fields() {
			if slices.Contains(settings, field.Name) {
				continue
			}
			name := v.Type().Name() + "." + field.Name
			switch value.Kind() {
			case reflect.Pointer, reflect.Interface, reflect.Func, reflect.Chan:
				require.False(t, value.IsNil() && !slices.Contains(optional, name), name)
			}
			walk(value)
		}
	}
	walk(reflect.ValueOf(h))
	require.True(t, seen[reflect.TypeFor[moves.Mover]()], "the walk reaches the parts of parts")
	require.True(t, seen[reflect.TypeFor[election.Observer]()])
}

func nodeHostOf(h *RaftHost) *dragonboat.NodeHost {
	return *hosttest.Field[*dragonboat.NodeHost](h.engine, "nodeHost")
}

// setLowDisk says that the disk is nearly full, or not, as the Raft log would.
func setLowDisk(h *RaftHost, low bool) { hosttest.Field[atomic.Bool](h.storage.Disk, "low").Store(low) }
