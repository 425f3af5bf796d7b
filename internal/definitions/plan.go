package definitions

import (
	"context"
	"path"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/tierq/tierq/internal/parallel"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/queue/code"
)

// Difference is one option of a Change, with its values as the file writes them.
type Difference struct {
	Option string `json:"option"`
	// Old is nil for something new.
	Old *string `json:"old"`
	New string  `json:"new"`
}

// The actions of a Change.
const (
	Create = "create"
	Update = "change"
	Delete = "delete"
)

// Change creates, changes or deletes one tenant, queue, group or schedule. A creation lists the options that are not
// the defaults.
type Change struct {
	Action string `json:"action"`
	// Kind is tenant, queue, group or schedule.
	Kind     string       `json:"kind"`
	Tenant   string       `json:"tenant"`
	Queue    string       `json:"queue,omitempty"`
	Group    string       `json:"group,omitempty"`
	Schedule string       `json:"schedule,omitempty"`
	Options  []Difference `json:"options"`
	// Effects is nil for most changes.
	*Effects
	// Interim marks a step that only prepares or completes other changes. It is neither shown nor counted.
	Interim bool `json:"-"`

	othersWait bool // new groups of the queue are paused until this step is made
	do         func(context.Context) error
	stage      int
}

// Subject names what is changed, as in "group orders/billing of tenant acme".
func (c Change) Subject() string {
	switch {
	case c.Queue == "":
		return "tenant " + c.Tenant
	case c.Tenant == defaultTenant:
		return c.Kind + " " + path.Join(c.Queue, c.Group, c.Schedule)
	}
	return c.Kind + " " + path.Join(c.Queue, c.Group, c.Schedule) + " of tenant " + c.Tenant
}

// Plan is what a fleet lacks of a file.
type Plan struct {
	// Changes are in an order in which no state between two of them loses or releases a message.
	Changes []Change
	// Unchanged counts the definitions that the fleet has already.
	Unchanged int
	// Notes name what the file asks for in vain, or probably does not mean.
	Notes []string
	// Leftovers have left the file, and stay. Each also has a note.
	Leftovers []Leftover
}

func (p *Plan) add(c Change) {
	switch {
	case c.Action == Create:
		for i := range c.Options {
			c.Options[i].Old = nil
		}
		c.Options = append([]Difference{}, c.Options...)
	case len(c.Options) == 0:
		p.Unchanged++
		return
	}
	p.Changes = append(p.Changes, c)
}

func (p *Plan) addInterim(c Change) {
	c.Interim = true
	p.Changes = append(p.Changes, c)
}

// Len counts the changes that are not interim.
func (p *Plan) Len() (n int) {
	for i := range p.Changes {
		if !p.Changes[i].Interim {
			n++
		}
	}
	return n
}

// planner makes one Plan.
type planner struct {
	*File
	Plan
	fleet *survey
}

// NewPlan only reads. Its error is Problems if the fleet cannot become what the file says.
func NewPlan(ctx context.Context, fleet Fleet, f *File) (Plan, error) {
	s, err := fleet.survey(ctx)
	if err != nil {
		return Plan{}, err
	}
	p := &planner{File: f, fleet: s}
	p.Notes = slices.Clone(f.notes)
	p.Changes = make([]Change, 0, f.size) // A list that grows is held twice for a moment.
	for _, t := range p.tenants() {
		if err := p.planTenant(ctx, t); err != nil {
			_ = f.problems() // They may follow from the failure.
			return Plan{}, err
		}
	}
	return p.Plan, f.problems()
}

// tenants returns the file's tenants, with the top-level queues in the caller's own. A tenant without a key is not
// defined by the file.
func (p *planner) tenants() []tenantSpec {
	all := slices.Clone(p.doc.Tenants)
	own := slices.IndexFunc(all, func(t tenantSpec) bool { return t.Name == p.fleet.own() })
	if own < 0 {
		return append(all, tenantSpec{Name: p.fleet.own(), Queues: p.doc.Queues})
	}
	all[own].Queues = slices.Concat(all[own].Queues, p.doc.Queues)
	names := map[string]string{}
	for _, q := range all[own].Queues {
		p.checkName(q.key, q.Name, true, names)
	}
	return all
}

func (p *planner) planTenant(ctx context.Context, t tenantSpec) error {
	switch foreign := t.Name != p.fleet.own(); {
	case foreign && p.fleet.Tenant != "":
		p.refuse(t.key, "tenant %s is not the one that --tenant names: remove the flag, or the tenant", t.Name)
		return nil
	case foreign && !p.fleet.operator:
		p.refuse(t.key, "the token is for tenant %s: tenant %s takes an operator's token", p.fleet.own(), t.Name)
		return nil
	}
	have, listed := p.fleet.tenant(t.Name)
	want := p.planQuotas(&t, have, listed)
	c, err := p.fleet.clientOf(t.Name)
	if err != nil || len(t.Queues) == 0 && p.doc.Owner == nil {
		return err
	}
	in := newTenantPlanner(p, t, c)
	if !in.checkGrants() {
		return nil
	}
	if isNew := p.fleet.operator && !listed && t.key != ""; !isNew {
		if err := in.listQueues(ctx); err != nil {
			return err
		}
	}
	if p.fleet.operator {
		in.checkQuotas(want)
	}
	return in.plan(ctx)
}

// planQuotas returns the tenant as it will be.
func (p *planner) planQuotas(t *tenantSpec, have *tierqv1.Tenant, listed bool) *tierqv1.Tenant {
	want := proto.CloneOf(have)
	if t.key == "" {
		return want
	}
	p.overlay(t.key, t, want)
	for _, o := range OptionsOf(want) {
		switch named := t.value(o.Field) != nil; {
		case named && !p.fleet.operator:
			p.refuse(t.key+"."+o.Key, "quotas take an operator's token: use one, or remove the key")
		case named && o.field.HasPresence() && o.Text(want) != "0" && p.fleet.tenants[0].Leases == nil:
			p.refuse(t.key+"."+o.Key, "the host runs an older version without this quota: upgrade every host")
		}
	}
	change := Change{Action: Update, Kind: "tenant", Tenant: t.Name, Options: differences(have, want)}
	change.stage = stageTenants
	change.do = func(ctx context.Context) error { return p.fleet.root.PutTenant(ctx, want) }
	if p.fleet.operator && !listed {
		change.Action = Create
	}
	p.add(change)
	return want
}

// tenantPlanner plans the queues and groups of one tenant.
type tenantPlanner struct {
	*planner
	spec   tenantSpec
	client *client.Client
	specs  map[string]*queueSpec
	queues map[string]*tierqv1.Queue            // that exist
	groups map[string]map[string]*tierqv1.Group // that exist, of the queues that were looked at
	hops   map[string]int                       // of the longest way that a queue's dead letters will have
	// schedules are those that exist, of the queues that the file names.
	schedules   map[string][]*tierqv1.Schedule
	tightenings []tightening
}

func newTenantPlanner(p *planner, t tenantSpec, c *client.Client) *tenantPlanner {
	in := &tenantPlanner{
		planner: p, spec: t, client: c, specs: map[string]*queueSpec{},
		queues: map[string]*tierqv1.Queue{}, groups: map[string]map[string]*tierqv1.Group{}, hops: map[string]int{},
		schedules: map[string][]*tierqv1.Schedule{},
	}
	for i, q := range t.Queues {
		in.specs[q.Name] = &t.Queues[i]
	}
	return in
}

// listQueues reads the tenant's queues, and the groups, labels and schedules of those that the file names.
func (t *tenantPlanner) listQueues(ctx context.Context) error {
	list, err := t.client.ListQueues(ctx, "")
	if err != nil {
		return err
	}
	for _, q := range list {
		t.queues[q.Name] = q
	}
	if t.doc.Owner != nil { // A label says whether a queue has left the file.
		complete := func(i int) error { return completeLabels(ctx, t.client, list[i]) }
		if err := parallel.Do(len(list), complete); err != nil {
			return err
		}
	}
	list = slices.DeleteFunc(list, func(q *tierqv1.Queue) bool { return t.specs[q.Name] == nil })
	groups := make([]map[string]*tierqv1.Group, len(list))
	schedules := make([][]*tierqv1.Schedule, len(list))
	err = parallel.Do(len(list), func(i int) (err error) {
		q := list[i]
		if groups[i], err = groupsOf(ctx, t.client, q.Name); err == nil && t.doc.Owner == nil {
			err = completeLabels(ctx, t.client, q)
		}
		if err == nil {
			schedules[i], err = schedulesOf(ctx, t.client, q.Name)
		}
		return about("queue "+q.Name, err)
	})
	for i, q := range list {
		if t.groups[q.Name] = groups[i]; schedules[i] != nil {
			t.schedules[q.Name] = schedules[i]
		}
	}
	return err
}

// plan puts all queues before the groups, which may name them as dead-letter queues. Options that remove or
// release messages come after the groups.
func (t *tenantPlanner) plan(ctx context.Context) error {
	first := len(t.Changes)
	for i := range t.spec.Queues {
		t.planQueue(&t.spec.Queues[i])
	}
	beforeGroups := len(t.Changes)
	order, err := t.deadLetterOrder(ctx)
	for _, q := range order {
		t.noteIdleLabels(q)
		t.planGroupsAndSchedules(q)
	}
	if len(t.Changes) > beforeGroups {
		for _, q := range t.tightenings {
			t.postpone(q)
		}
	}
	if t.pruneQueues(); err != nil || len(t.text.Findings) > 0 {
		return err
	}
	return t.runPreviews(ctx, first)
}

// checkQuotas refuses new queues and partitions beyond the quotas, which only an operator can read.
func (t *tenantPlanner) checkQuotas(quotas *tierqv1.Tenant) {
	queues, partitions := uint32(len(t.queues)), uint32(0)
	for _, q := range t.queues {
		partitions += partitionsOf(q)
	}
	maxPartitions := t.fleet.partitionLimit(quotas)
	for _, q := range t.spec.Queues {
		have, want := partitionsOf(t.queues[q.Name]), max(valueOf(q.Partitions), 1)
		if want <= have {
			continue
		}
		if partitions += want - have; have == 0 {
			queues++
		}
		const fix = "tenant %s would have %d %s, and its quota is %d: raise max_%[3]s"
		if have == 0 && quotas.MaxQueues > 0 && queues > quotas.MaxQueues {
			t.refuse(q.key, fix, t.spec.Name, queues, "queues", quotas.MaxQueues)
		} else if maxPartitions > 0 && partitions > maxPartitions {
			t.refuse(q.key, fix, t.spec.Name, partitions, "partitions", maxPartitions)
		}
	}
}

// maxRounds bounds how often Apply looks again because somebody else has changed the same thing. The count begins
// anew with each plan that is the shortest so far.
const maxRounds = 5

var errOvertaken = code.New(code.MutationFenced, "somebody else has just changed it: apply the file again")

// Apply makes the changes of a plan, and calls done after each. If another caller was first, Apply plans the rest anew.
// After an error the earlier changes stay, and the same file can be applied again.
func Apply(ctx context.Context, fleet Fleet, f *File, plan Plan, done func(Change)) error {
	announced := plan.deletions()
	for round, shortest := 1, len(plan.Changes); ; round++ {
		err := plan.run(ctx, done)
		overtaken := code.Is(err, code.MutationFenced, code.QueueExistsMismatch, code.GroupExistsMismatch)
		if !overtaken || round == maxRounds {
			return err
		}
		if plan, err = NewPlan(ctx, fleet, f); err != nil {
			return err
		}
		// A later plan must not delete what the user has not been warned of.
		plan.Changes = slices.DeleteFunc(plan.Changes, func(c Change) bool {
			return c.Action == Delete && !announced[c.Subject()]
		})
		if len(plan.Changes) < shortest {
			round, shortest = 0, len(plan.Changes)
		}
	}
}
