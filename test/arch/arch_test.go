// Package arch holds the arrows between the packages as one table and fails on any other.
package arch

import (
	"encoding/json"
	"errors"
	"io"
	"os/exec"
	"sort"
	"strings"
	"testing"
)

const module = "github.com/tierq/tierq"

// rule is what one package may import: ours by path prefix below the module ("queue/..." stands for all below), and
// whether dragonboat.
type rule struct {
	ours       []string
	dragonboat bool
}

// rules is the whole table: a package that is not in it fails, and so does an arrow that is not in it.
var rules = map[string]rule{
	"internal/advice":                   {},
	"test/internal/program":             {},
	"queue/stdlog":                      {ours: []string{"queue/stdlog/internal/saved"}},
	"queue/stdlog/internal/saved":       {},
	"node/internal/assign":              {ours: []string{"queue"}},
	"node/internal/address":             {},
	"node/internal/browser":             {},
	"internal/filters":                  {ours: []string{"queue/api/tierq/v1"}},
	"internal/ensure":                   {ours: []string{"internal/filters", "queue/code", "queue/api/..."}},
	"internal/connection":               {ours: []string{"internal/textfile", "queue/certs"}},
	"internal/textfile":                 {},
	"internal/ctxtime":                  {},
	"internal/faketime":                 {},
	"internal/issuertest":               {ours: []string{"internal/fleettest"}},
	"internal/fleettest":                {ours: []string{"internal/..."}},
	"internal/bootclock":                {},
	"internal/fsync":                    {},
	"internal/memnet":                   {},
	"internal/network":                  {},
	"internal/testtier":                 {},
	"internal/waitlock":                 {},
	"internal/lean":                     {},
	"internal/logbuffer":                {ours: []string{"internal/escape"}},
	"internal/escape":                   {},
	"internal/systemd":                  {ours: []string{"internal/network"}},
	"internal/jsonfault":                {},
	"internal/parallel":                 {},
	"internal/timetable":                {},
	"node/internal/bounded":             {},
	"node/internal/memory":              {ours: []string{"queue/code"}},
	"node/internal/budget":              {},
	"node/internal/console":             {},
	"node/internal/health":              {},
	"node/internal/history":             {},
	"node/internal/plainhttp":           {ours: []string{"internal/jsonfault", "queue/code", "queue/api/...", "node/internal/admission", "node/internal/apierror", "node/notation"}},
	"node/internal/reflection":          {ours: []string{"queue/api/tierq/v1"}},
	"node/internal/sqs":                 {ours: []string{"host/catalog", "queue", "queue/code", "queue/api/...", "node/api", "node/outbox", "node/internal/..."}},
	"node/internal/sqs/sigv4":           {},
	"node/internal/sqs/wire":            {ours: []string{"internal/jsonfault"}},
	"node/internal/protosize":           {},
	"node/internal/admission":           {ours: []string{"internal/jsonfault", "internal/lean", "queue/code", "node/internal/budget", "node/internal/protosize"}},
	"node/internal/coalesce":            {ours: []string{"node/internal/cpulimit"}},
	"node/internal/cpulimit":            {},
	"node/internal/apierror":            {ours: []string{"queue/code", "queue/api/..."}},
	"node/internal/route":               {ours: []string{"node/internal/address", "queue", "queue/code", "queue/api/...", "node/internal/admission", "node/internal/apierror"}},
	"node/internal/openfiles":           {},
	"queue/api/declare":                 {ours: []string{"queue/code", "queue/api/..."}},
	"queue/code":                        {},
	"queue/api/tierq/v1":                {ours: []string{"queue/code"}},
	"queue/api/tierq/v1/tierqv1connect": {ours: []string{"queue/api/tierq/v1"}},
	"queue/store":                       {},
	"queue":                             {ours: []string{"queue/code", "queue/store"}},
	"queue/internal/fakelog":            {ours: []string{"queue/store"}},
	"queue/queuetest":                   {ours: []string{"queue", "queue/code", "queue/store"}},
	"queue/replica":                     {ours: []string{"queue", "queue/store", "queue/code"}, dragonboat: true},
	"queue/home":                        {ours: []string{"queue", "queue/code"}},
	"queue/certs":                       {},
	"queue/certs/certstest":             {},
	"queue/hands":                       {ours: []string{"internal/workerpool"}},
	"internal/workerpool":               {},
	"queue/client": {ours: []string{"internal/connection", "internal/ensure", "internal/lean",
		"internal/textfile", "queue/certs", "queue/code", "internal/workerpool", "queue/api/...",
		"queue/client/internal/failure"}},
	"queue/client/internal/failure": {},
	"queue/client/clienttest":       {ours: []string{"queue/code", "queue/api/..."}},
	"queue/client/internal/outcome": {ours: []string{"queue/client"}},
	"queue/client/jobs":             {ours: []string{"internal/jsonfault", "queue/client", "queue/client/internal/...", "queue/code", "queue/api/..."}},
	"queue/client/metrics":          {ours: []string{"queue/client", "queue/client/internal/...", "queue/client/jobs"}},
	"queue/client/tracing":          {ours: []string{"queue/client", "queue/client/internal/...", "queue/client/jobs"}},
	"wal":                           {dragonboat: true},
	"witness":                       {dragonboat: true},
	"swarm":                         {},
	"host":                          {ours: []string{"internal/bootclock", "queue/certs", "wal", "witness", "swarm", "queue", "queue/code", "queue/store", "queue/replica", "host/catalog", "host/event", "host/peer", "host/peer/...", "host/raftnet", "host/internal/..."}, dragonboat: true},
	"host/internal/cold":            {ours: []string{"host/catalog", "host/peer"}},
	"host/internal/logpin":          {},
	"host/internal/flow":            {dragonboat: true},
	"host/internal/health":          {},
	"host/internal/diskspace":       {},
	"host/internal/tcpinfo":         {},
	"host/internal/task":            {ours: []string{"queue/code"}},
	"host/internal/datadir":         {ours: []string{"queue", "host/catalog", "host/event"}},
	"host/internal/lineage":         {ours: []string{"host/peer/peerv1"}},
	"host/internal/fleetview": {ours: []string{"queue", "queue/code", "host/catalog", "host/event", "host/peer",
		"host/peer/peerv1", "host/internal/datadir", "host/internal/health", "host/internal/diskspace",
		"host/internal/task"}},
	"host/internal/bootstrap": {ours: []string{"queue", "queue/code", "host/catalog", "host/event", "host/peer/peerv1",
		"host/internal/datadir", "host/internal/fleetview", "host/internal/task"}},
	"host/internal/quarantine": {ours: []string{"queue", "queue/code", "host/catalog", "host/peer",
		"host/internal/fleetview"}},
	"host/internal/scenario": {},
	"host/internal/moves": {ours: []string{"queue", "queue/code", "host/catalog", "host/event", "host/peer",
		"host/internal/fleetview", "host/internal/quarantine", "host/internal/task"}},

	// The parts of a host. Each imports only parts that stand before it.
	"host/internal/env":   {ours: inHost("task")},
	"host/internal/clock": {ours: inHost("datadir task", "host/event", "queue", "queue/code")},
	"host/internal/engine": {ours: inHost(
		"clock datadir env fleetview flow health moves task",
		"host/catalog", "host/event", "host/peer", "queue", "queue/code", "wal", "witness",
	), dragonboat: true},
	"host/internal/storage": {ours: inHost(
		"bootstrap datadir diskspace engine env fleetview lineage task",
		"host/catalog", "host/event", "host/peer", "host/peer/peerv1", "queue", "queue/code", "queue/store",
		"wal",
	)},
	"host/internal/tracker": {ours: inHost(
		"engine env fleetview quarantine",
		"host/catalog", "host/peer", "queue",
	), dragonboat: true},
	"host/internal/election": {ours: inHost(
		"engine env fleetview health moves quarantine task tracker",
		"host/catalog", "host/event", "host/peer", "queue", "queue/code",
	), dragonboat: true},
	"host/internal/quiesce": {ours: inHost(
		"election engine env fleetview health quarantine task tcpinfo tracker",
		"host/catalog", "host/peer", "queue",
	), dragonboat: true},
	"host/internal/coldstart": {ours: inHost(
		"cold datadir engine env fleetview storage task tracker",
		"host/catalog", "host/peer", "queue", "queue/code", "queue/store",
	), dragonboat: true},
	"host/internal/transport": {ours: inHost(
		"coldstart datadir election engine env fleetview logpin quarantine quiesce storage task tcpinfo tracker",
		"host/catalog", "host/event", "host/peer", "host/raftnet", "queue", "queue/certs",
	), dragonboat: true},
	"host/internal/lifecycle": {ours: inHost(
		"coldstart datadir diskspace election engine env fleetview logpin moves quarantine quiesce storage "+
			"task tracker transport",
		"host/catalog", "host/event", "host/peer", "queue", "queue/code", "queue/replica", "queue/store", "wal",
		"witness",
	), dragonboat: true},
	"host/internal/catchup": {ours: inHost(
		"datadir diskspace election engine env fleetview lifecycle logpin quarantine storage task transport",
		"host/catalog", "host/event", "host/peer", "queue", "queue/code", "queue/store",
	)},
	"host/internal/reconcile": {ours: inHost(
		"catchup cold coldstart datadir election engine env fleetview lifecycle logpin moves quarantine "+
			"quiesce storage task tracker transport",
		"host/catalog", "host/event", "host/peer", "queue", "queue/code", "queue/store",
	), dragonboat: true},
	"host/internal/hosttest": {ours: inHost(
		"datadir engine env fleetview quarantine",
		"host/catalog", "queue",
	), dragonboat: true},

	"host/event": {},
	"host/catalog": {ours: []string{"wal", "witness", "queue", "queue/code", "queue/store",
		"queue/replica"}, dragonboat: true},
	"host/peer": {ours: []string{"host/internal/health", "queue/certs", "wal", "witness", "queue", "queue/code",
		"queue/store", "queue/replica", "host/catalog", "host/event", "host/peer/..."}, dragonboat: true},
	"host/raftnet":                   {ours: []string{"queue/certs"}, dragonboat: true},
	"host/freeport":                  {},
	"host/faultnet":                  {dragonboat: true},
	"host/peer/peerv1":               {},
	"host/peer/peerv1/peerv1connect": {ours: []string{"host/peer/peerv1"}},
	"node/api": {ours: []string{"queue", "queue/code", "internal/workerpool", "queue/api/...", "host/event",
		"host/peer", "node/internal/admission", "node/internal/protosize",
		"node/internal/plainhttp", "node/internal/reflection", "node/internal/apierror", "node/internal/route",
		"internal/ensure", "internal/timetable", "node/outbox"}},
	"node/admin":             {ours: []string{"queue", "queue/code", "queue/api/...", "host/peer"}},
	"node/backup":            {ours: []string{"internal/jsonfault", "internal/parallel", "host", "host/catalog", "node/notation", "wal", "swarm", "queue", "queue/code", "queue/api/..."}},
	"internal/usermodel":     {ours: []string{"queue/code", "queue/api/..."}},
	"node/doctor":            {ours: []string{"queue/api/tierq/v1", "node/internal/address"}},
	"node/internal/testseam": {ours: []string{"host", "node/internal/fleet"}},
	"node/nodetest": {ours: []string{"host", "host/catalog", "host/freeport", "node", "node/api", "node/internal/...",
		"queue", "queue/client", "queue/home"}},
	"node/notation": {ours: []string{"internal/textfile"}},
	"node/internal/partition": {ours: []string{"node/internal/address", "node/internal/assign",
		"queue", "queue/code", "queue/home", "host",
		"host/catalog", "host/event", "node/api", "node/outbox", "node/internal/admission", "node/internal/coalesce",
		"internal/timetable", "node/internal/memory", "node/internal/apierror", "node/internal/route",
		"queue/api/tierq/v1"}},
	"node/internal/fleet": {ours: []string{"node/internal/address", "queue", "queue/code", "queue/home",
		"queue/api/...", "host", "host/catalog", "host/event", "host/peer", "host/peer/...", "node/api",
		"node/internal/assign", "node/internal/bounded", "node/internal/memory", "node/internal/partition"}},
	"node/internal/login": {ours: []string{"queue/code", "host/catalog", "host/event", "node/api", "node/notation",
		"node/internal/address"}},
	"node/internal/auditlog": {ours: []string{"queue/code", "queue/api/...", "host/event", "node/api",
		"node/internal/apierror"}},
	"node/internal/movetask": {ours: []string{"queue", "queue/code", "queue/api/...", "host/catalog", "node/api",
		"node/outbox", "node/internal/fleet", "node/internal/apierror", "node/internal/route"}},
	"node/internal/monitor": {ours: []string{"queue", "queue/code", "queue/api/...", "host", "host/catalog", "host/peer",
		"node/api", "node/doctor", "node/internal/fleet", "node/internal/history", "node/internal/monitor/...",
		"node/internal/partition", "node/internal/route", "node/internal/sqs"}},
	"node/internal/monitor/surveyv1":                 {ours: []string{"queue/api/..."}},
	"node/internal/monitor/surveyv1/surveyv1connect": {ours: []string{"node/internal/monitor/surveyv1"}},
	"node/yamlfile": {ours: []string{"node/notation"}},
	"node/outbox":   {ours: []string{"queue", "queue/code", "host/event"}},
	"node": {ours: []string{"internal/lean", "internal/logbuffer", "queue/certs", "queue/...", "queue", "wal",
		"witness", "swarm", "host", "host/...", "node/...", "internal/systemd"}},

	// No group of commands imports another. What two groups need goes into a package beside cli.
	"cmd/tierq": {ours: []string{"cmd/tierq/internal/cli", "cmd/tierq/internal/cmdline",
		"cmd/tierq/internal/command/...", "internal/definitions", "internal/filters", "internal/systemd",
		"internal/timetable", "node/notation", "queue", "queue/api/tierq/v1", "queue/client", "queue/code"}},
	"cmd/tierq/internal/bulk": {ours: []string{"cmd/tierq/internal/cli", "queue", "queue/api/tierq/v1",
		"queue/client"}},
	"cmd/tierq/internal/cli": {ours: []string{"internal/connection", "internal/escape", "internal/logbuffer",
		"node/backup", "node/doctor", "node/notation", "queue", "queue/api/tierq/v1", "queue/certs", "queue/client",
		"queue/code"}},
	"cmd/tierq/internal/cmdline": {ours: []string{"cmd/tierq/internal/cli", "cmd/tierq/internal/option",
		"internal/definitions", "node/notation", "queue/api/tierq/v1"}},
	"cmd/tierq/internal/command/access": {ours: []string{"cmd/tierq/internal/auditread", "cmd/tierq/internal/cli",
		"cmd/tierq/internal/cmdline", "node", "node/api", "node/notation", "queue/api/tierq/v1", "queue/client",
		"queue/code"}},
	"cmd/tierq/internal/command/backup": {ours: []string{"cmd/tierq/internal/cli", "cmd/tierq/internal/cmdline",
		"internal/escape", "node/backup", "queue/api/tierq/v1", "queue/client", "queue/code"}},
	"cmd/tierq/internal/command/bench": {ours: []string{"cmd/tierq/internal/cli", "queue/api/tierq/v1", "queue/client",
		"queue/code"}},
	"cmd/tierq/internal/command/doctor": {ours: []string{"cmd/tierq/internal/cli", "internal/definitions", "node/api",
		"node/backup", "node/doctor", "queue/api/tierq/v1", "queue/client", "queue/code"}},
	"cmd/tierq/internal/command/fleet": {ours: []string{"cmd/tierq/internal/cli", "cmd/tierq/internal/cmdline",
		"node/api", "node/doctor", "queue/api/tierq/v1", "queue/client", "queue/code"}},
	"cmd/tierq/internal/command/group": {ours: []string{"cmd/tierq/internal/bulk", "cmd/tierq/internal/cli",
		"cmd/tierq/internal/cmdline", "cmd/tierq/internal/option", "cmd/tierq/internal/view", "internal/definitions",
		"node/doctor", "queue", "queue/api/tierq/v1", "queue/client", "queue/code"}},
	"cmd/tierq/internal/command/message": {ours: []string{"cmd/tierq/internal/bulk", "cmd/tierq/internal/cli",
		"cmd/tierq/internal/cmdline", "cmd/tierq/internal/view", "cmd/tierq/internal/work", "host/catalog",
		"internal/definitions", "internal/systemd", "internal/timetable", "node/api", "node/notation", "node/outbox",
		"queue", "queue/api/tierq/v1", "queue/client", "queue/client/metrics", "queue/code"}},
	"cmd/tierq/internal/command/queue": {ours: []string{"cmd/tierq/internal/cli", "cmd/tierq/internal/cmdline",
		"cmd/tierq/internal/option", "cmd/tierq/internal/view", "host/catalog", "internal/definitions",
		"internal/escape", "node/doctor", "queue/api/tierq/v1", "queue/client", "queue/code"}},
	"cmd/tierq/internal/command/server": {ours: []string{"cmd/tierq/internal/cli", "cmd/tierq/internal/cmdline",
		"cmd/tierq/internal/fleetdir", "node", "node/yamlfile", "queue/code"}},
	"cmd/tierq/internal/command/shard": {ours: []string{"cmd/tierq/internal/cli", "cmd/tierq/internal/cmdline",
		"node/backup", "node/doctor", "queue/api/tierq/v1", "queue/client", "queue/code", "wal"}},
	"cmd/tierq/internal/option": {ours: []string{"cmd/tierq/internal/cli", "cmd/tierq/internal/view",
		"internal/definitions", "queue", "queue/api/declare", "queue/api/tierq/v1"}},
	"cmd/tierq/internal/view": {ours: []string{"cmd/tierq/internal/cli", "queue/api/tierq/v1", "queue/client"}},
	"cmd/tierq/internal/work": {ours: []string{"internal/escape", "node/notation", "queue/client",
		"queue/client/jobs", "queue/client/metrics"}},
	"cmd/tierq/internal/fleetdir":  {ours: []string{"internal/fsync", "node", "node/yamlfile"}},
	"cmd/tierq/internal/auditread": {ours: []string{"node/api", "queue/api/..."}},
	"internal/definitions": {ours: []string{"internal/parallel", "host/catalog", "node/api", "node/notation", "node/outbox",
		"node/yamlfile", "internal/filters", "internal/escape", "queue", "queue/client", "queue/code",
		"queue/api/..."}},
	"internal/usermodel/commands": {ours: []string{"internal/definitions", "node/backup", "queue/client"}},

	"test/sim":                  {ours: []string{"test/sim/internal/outcome", "test/sim/internal/overlay"}},
	"test/sim/internal/check":   {},
	"test/sim/internal/disk":    {},
	"test/sim/internal/outcome": {},
	"test/sim/internal/overlay": {},

	"test/testseed":  {},
	"test/arch":      {},
	"test/reference": {},
	"test/deploy":    {},
	"test/docs":      {},
	"test/compat":    {},
	"test/clients":   {},
	"test/library":   {},
	"test/scenario":  {ours: []string{"*"}, dragonboat: true},
	"test/fault":     {},
	"test/drill":     {},
	"test/measure":   {},
	"test/console":   {},
	"test/smoke":     {},
	"test/sqs":       {},
	"test/upgrade":   {},
	"test/examples":  {},
	"test/bench":     {ours: []string{"*"}, dragonboat: true},

	"test/internal/rig": {ours: []string{"host/freeport", "queue/api/...", "queue/certs", "queue/certs/certstest",
		"queue/client", "queue/code", "test/internal/program", "internal/testtier"}},
	"test/internal/account": {ours: []string{"queue/client", "queue/code", "test/internal/rig"}},
	"test/internal/advised": {ours: []string{"test/internal/runbook"}},
	"test/internal/browser": {ours: []string{"test/internal/rig"}},
	"test/internal/damage":  {ours: []string{"queue/store", "test/internal/rig", "wal"}},
	"test/internal/runbook": {},
	"test/internal/sqsuser": {ours: []string{"queue/api/...", "queue/client", "test/internal/rig"}},
}

// inHost returns the paths of the named packages of host/internal, followed by some other paths.
func inHost(names string, others ...string) (paths []string) {
	for name := range strings.FieldsSeq(names) {
		paths = append(paths, "host/internal/"+name)
	}
	return append(paths, others...)
}

type pkg struct {
	ImportPath string
	Name       string
	Imports    []string
	Deps       []string
}

func TestArrows(t *testing.T) {
	for _, p := range list(t) {
		name := strings.TrimPrefix(p.ImportPath, module+"/")
		r, ok := rules[name]
		if !ok {
			t.Errorf("%s is not in the table of packages: add it with the arrows it needs, or move its code", name)
			continue
		}
		for _, imp := range p.Imports {
			check(t, name, r, imp)
		}
	}
}

func check(t *testing.T, name string, r rule, imp string) {
	t.Helper()
	switch {
	case strings.HasPrefix(imp, "github.com/lni/dragonboat"):
		if !r.dragonboat {
			t.Errorf("%s imports %s: only the packages named in the table may", name, imp)
		}
	case strings.HasPrefix(imp, "github.com/cockroachdb/pebble/") && !strings.HasPrefix(imp, "github.com/cockroachdb/pebble/v2"),
		imp == "github.com/cockroachdb/pebble":
		t.Errorf("%s imports pebble v1 (%s): it breaks the Raft engine's build, use pebble/v2", name, imp)
	case imp == module+"/host/internal/hosttest":
		t.Errorf("%s imports %s: only tests may", name, imp)
	case imp == module+"/queue/stdlog" && r.dragonboat: // It goes with the engine.
	case imp == module+"/internal/advice": // Any package may advise a command.
	case imp == module+"/internal/network", imp == module+"/internal/waitlock": // They stand in for net and sync.
	case imp == module+"/internal/ctxtime": // It stands in for time.Sleep.
	case imp == module+"/internal/fsync": // It stands in for os.File.Sync.
	case strings.HasPrefix(imp, module+"/"):
		if target := strings.TrimPrefix(imp, module+"/"); !allowed(r.ours, target) {
			t.Errorf("%s -> %s is not an arrow of the table", name, target)
		}
	}
}

func allowed(ours []string, target string) bool {
	for _, o := range ours {
		if o == target || o == "*" && !strings.HasPrefix(target, "cmd/") {
			return true
		}
		if prefix, ok := strings.CutSuffix(o, "..."); ok && strings.HasPrefix(target, prefix) {
			return true
		}
	}
	return false
}

// list returns the module's packages with what their non-test files import.
func list(t *testing.T) []pkg {
	t.Helper()
	cmd := exec.Command("go", "list", "-json=ImportPath,Name,Imports,Deps", module+"/...")
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("go list: %v", err)
	}
	dec := json.NewDecoder(strings.NewReader(string(out)))
	var pkgs []pkg
	for {
		var p pkg
		if err := dec.Decode(&p); errors.Is(err, io.EOF) {
			break
		} else if err != nil {
			t.Fatal(err)
		}
		pkgs = append(pkgs, p)
	}
	if len(pkgs) < 5 {
		t.Fatalf("go list named only %d packages", len(pkgs))
	}
	sort.Slice(pkgs, func(i, j int) bool { return pkgs[i].ImportPath < pkgs[j].ImportPath })
	return pkgs
}

// TestPinned fails when something drags in a version of pebble v1 other than the one that the Raft engine builds with.
func TestPinned(t *testing.T) {
	out, err := exec.Command("go", "list", "-m", "-f", "{{.Version}}", "github.com/cockroachdb/pebble").Output()
	if err != nil {
		t.Fatalf("go list -m: %v", err)
	}
	const want = "v0.0.0-20221207173255-0f086d933dac"
	if got := strings.TrimSpace(string(out)); got != want {
		t.Errorf("pebble v1 is at %s, the Raft engine builds with %s only: find and drop the dependency that raised it", got, want)
	}
}
