// Package definitions keeps tenants, queues, groups and schedules as a YAML file (docs/reference/definitions.md).
//
// Parse checks a file by itself. NewPlan compares it with a fleet, and refuses what that fleet cannot become. Apply
// makes the changes, and Export writes a fleet's file. Nothing is deleted without Fleet.Prune, and an
// option that the file leaves out stays as it is.
//
// The table of options, in option.go, also gives the commands their flags and columns.
package definitions

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/node/yamlfile"
	"github.com/tierq/tierq/queue"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

// The structs are the file's keys, in the order of an export. The keys of the options come from their table. A nil
// pointer or slice is a key that is left out.

type document struct {
	// Owner names the file, so that its queues can be told from those of other files.
	Owner   *string      `yaml:"owner"`
	Tenants []tenantSpec `yaml:"tenants"`
	// Queues belong to the tenant that the command acts for.
	Queues []queueSpec `yaml:"queues"`
}

type tenantSpec struct {
	Name string `yaml:"name"`
	given[*tierqv1.Tenant]
	Queues []queueSpec `yaml:"queues"`

	key string // in the file, as tenants[2]
}

type queueSpec struct {
	Name       string  `yaml:"name"`
	Partitions *uint32 `yaml:"partitions"`
	Replicas   *uint32 `yaml:"replicas"`
	Witnesses  *uint32 `yaml:"witnesses"`
	given[*tierqv1.QueueOptions]
	Labels    []labelSpec    `yaml:"labels"`
	Groups    []groupSpec    `yaml:"groups"`
	Schedules []scheduleSpec `yaml:"schedules"`

	key string
}

type groupSpec struct {
	Name  string  `yaml:"name"`
	Start *string `yaml:"start"`
	Home  *uint64 `yaml:"home"`
	given[*tierqv1.GroupConfig]

	key string
}

// Format is that of a file of definitions.
var Format = yamlfile.Format{MaxBytes: 16 << 20, Page: "docs/reference/definitions.md"}

// File is a file of definitions that is right by itself.
type File struct {
	doc  document
	text *yamlfile.File
	// size is the usual number of steps that create all tenants, queues, groups and schedules.
	size  int
	notes []string
}

// Problems are all reasons for which a file is refused, by line. Nothing was changed for them.
type Problems []yamlfile.Finding

func (p Problems) Error() string { return yamlfile.Join(p).Error() }

// problems takes the findings that were noted so far; nil if there are none.
func (f *File) problems() error {
	found := f.text.Findings
	if f.text.Findings = nil; len(found) == 0 {
		return nil
	}
	slices.SortStableFunc(found, func(a, b yamlfile.Finding) int { return cmp.Compare(a.Line, b.Line) })
	return Problems(found)
}

// maxProblems bounds the memory of a file in which everything is wrong.
const maxProblems = 1000

func (f *File) refuse(key, format string, args ...any) {
	if len(f.text.Findings) < maxProblems {
		f.text.Notef(yamlfile.Wrong, key, format, args...)
	}
}

// Parse reads a file. Its error is Problems, which include whatever is ambiguous.
func Parse(raw []byte) (*File, error) {
	f := &File{}
	// Whatever reads raw comes before Decode, so that the text is not kept in memory beside its tree.
	f.noteSplitClauses(raw)
	variable := variableBeyondOwner(raw)
	if f.text = Format.Decode(joinSurrogates(raw), &f.doc); len(f.text.Findings) > 0 {
		return nil, f.problems()
	}
	f.text.KeepOnlyLines()
	f.checkSize()
	f.checkOwner(variable)
	names := map[string]string{}
	for i := range f.doc.Tenants {
		t := &f.doc.Tenants[i]
		t.key = fmt.Sprintf("tenants[%d]", i)
		f.checkName(t.key, t.Name, queue.ValidName(t.Name), names)
		if t.Name == catalog.StagingTenant {
			f.refuse(t.key+".name", "%s is the name under which restores work: choose another name", t.Name)
		}
		f.checkQueues(t.key+".", t.Queues)
	}
	f.checkQueues("", f.doc.Queues)
	if err := f.problems(); err != nil {
		return nil, err
	}
	return f, nil
}

// maxQueues bounds the memory of a plan.
const maxQueues = 100_000

func (f *File) checkSize() {
	if n := len(f.doc.Tenants); n > catalog.MaxTenants {
		f.refuse("tenants", "%d tenants: a fleet has at most %d", n, catalog.MaxTenants)
	}
	queues, groups := 0, 0
	count := func(list []queueSpec) {
		queues += len(list)
		for i := range list {
			groups += len(list[i].Groups) + len(list[i].Schedules)
			if len(list[i].Groups) > 1 {
				groups++ // to end their wait
			}
		}
	}
	count(f.doc.Queues)
	for _, t := range f.doc.Tenants {
		count(t.Queues)
	}
	f.size = len(f.doc.Tenants) + queues + groups
	if queues > maxQueues {
		f.refuse("", "the file has %d queues, and may have %d: split the file", queues, maxQueues)
	}
}

// checkName notes the name in keys, which has the names of the list so far.
func (f *File) checkName(key, name string, valid bool, keys map[string]string) {
	switch first, twice := keys[name]; {
	case name == "":
		f.refuse(key, "the name is missing: add `name: NAME`")
	case !valid:
		f.refuse(key+".name", "%.100q: names are 1 to %d of A-Z a-z 0-9 . _ - and begin with no dot",
			name, queue.MaxNameBytes)
	case twice:
		f.refuse(key+".name", "%q is already defined at line %d: keep one definition", name, f.text.Line(first))
	default:
		keys[name] = key
	}
}

func (f *File) checkQueues(prefix string, queues []queueSpec) {
	names := map[string]string{}
	for i := range queues {
		q := &queues[i]
		q.key = fmt.Sprintf("%squeues[%d]", prefix, i)
		f.checkName(q.key, q.Name, queue.ValidName(q.Name), names)
		f.overlay(q.key, q, &tierqv1.QueueOptions{})
		if n := q.Partitions; n != nil && (*n < 1 || *n > tierqv1.MaxPartitions) {
			f.refuse(q.key+".partitions", "%d: write 1 to %d", *n, tierqv1.MaxPartitions)
		}
		if !slices.Contains([]layout{{}, {2, 1}, {3, 0}, {5, 0}}, q.layout()) {
			f.refuse(q.key+".replicas", "write 3, 5, or 2 with `witnesses: 1`; "+
				"without these keys each fleet chooses its layout, and a single server one replica")
		}
		f.checkLabels(q)
		f.checkGroups(q)
		f.checkSchedules(q)
	}
}

func (f *File) checkGroups(q *queueSpec) {
	names := map[string]string{}
	if len(q.Groups) > queue.MaxGroups {
		f.refuse(q.key+".groups", "%d groups: a queue has at most %d", len(q.Groups), queue.MaxGroups)
	}
	for i := range q.Groups {
		g := &q.Groups[i]
		g.key = fmt.Sprintf("%s.groups[%d]", q.key, i)
		f.checkName(g.key, g.Name, g.Name == queue.DefaultGroup || queue.ValidName(g.Name), names)
		named := &tierqv1.GroupConfig{}
		f.overlay(g.key, g, named)
		f.noteFilter(g, named.Filter)
		if _, err := g.start(); err != nil {
			f.refuse(g.key+".start", "%v", err)
		}
	}
}

// layout is the replicas of each partition. The zero value leaves the choice to the fleet.
type layout struct{ replicas, witnesses uint32 }

func (q *queueSpec) layout() layout { return layout{valueOf(q.Replicas), valueOf(q.Witnesses)} }

func (g *groupSpec) start() (*tierqv1.Start, error) {
	if g.Start == nil {
		return nil, nil
	}
	return ParseStart(*g.Start)
}

func valueOf[T any](p *T) (zero T) {
	if p == nil {
		return zero
	}
	return *p
}
