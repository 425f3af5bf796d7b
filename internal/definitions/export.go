package definitions

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"gopkg.in/yaml.v3"

	"github.com/tierq/tierq/internal/parallel"
	"github.com/tierq/tierq/node/api"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/code"
)

// exporter writes one file.
type exporter struct {
	*survey
	short bool
}

// Export returns the definitions that the caller may see, sorted by name. They name every option, so that applying them
// undoes later changes; short leaves out the defaults.
//
// The queues stand at the top level if the caller is no operator, or the fleet has only the default tenant without
// quotas. Such a file can be applied in any tenant.
func Export(ctx context.Context, fleet Fleet, short bool) (*yaml.Node, error) {
	s, err := fleet.survey(ctx)
	if err != nil {
		return nil, err
	}
	e, root := exporter{s, short}, mapping()
	tenants := slices.SortedFunc(slices.Values(s.tenants),
		func(a, b *tierqv1.Tenant) int { return cmp.Compare(a.Name, b.Name) })
	if s.Tenant != "" {
		only, _ := s.tenant(s.Tenant)
		tenants = []*tierqv1.Tenant{only}
	}
	if !s.operator || len(tenants) == 1 && tenants[0].Name == defaultTenant &&
		len(differences(&tierqv1.Tenant{}, tenants[0])) == 0 {
		return root, e.addQueues(ctx, root, s.own())
	}
	list := sequence()
	put(root, "tenants", list)
	for _, t := range tenants {
		node := named(list, t.Name)
		e.addOptions(node, t, &tierqv1.Tenant{})
		if err := e.addQueues(ctx, node, t.Name); err != nil {
			return nil, about("tenant "+t.Name, err)
		}
	}
	return root, nil
}

func (e exporter) addQueues(ctx context.Context, to *yaml.Node, tenant string) error {
	c, err := e.clientOf(tenant)
	if err != nil {
		return err
	}
	queues, err := c.ListQueues(ctx, "")
	if err != nil {
		return err
	}
	listed := len(queues)
	queues = slices.DeleteFunc(queues, func(q *tierqv1.Queue) bool { return !e.reads(q.Name) })
	if n := listed - len(queues); n > 0 {
		e.Note(fmt.Sprintf("the file leaves out %d of %d queues, because the token may only produce there", n, listed))
	}
	slices.SortFunc(queues, func(a, b *tierqv1.Queue) int { return cmp.Compare(a.Name, b.Name) })
	list := sequence()
	put(to, "queues", list)
	groups := make([]map[string]*tierqv1.Group, len(queues))
	schedules := make([][]*tierqv1.Schedule, len(queues))
	err = parallel.Do(len(queues), func(i int) error {
		found, err := groupsOf(ctx, c, queues[i].Name)
		if err == nil {
			schedules[i], err = schedulesOf(ctx, c, queues[i].Name)
		}
		if err = cmp.Or(err, completeLabels(ctx, c, queues[i])); code.Is(err, code.UnknownQueue) {
			return nil // deleted since it was listed
		}
		groups[i] = found
		return about("queue "+queues[i].Name, err)
	})
	for i, q := range queues {
		if groups[i] != nil {
			node := named(list, q.Name)
			e.addQueue(node, q, groups[i])
			addSchedules(node, schedules[i])
		}
	}
	return err
}

func (e exporter) addQueue(node *yaml.Node, q *tierqv1.Queue, groups map[string]*tierqv1.Group) {
	if n := partitionsOf(q); n > 1 || !e.short {
		put(node, "partitions", plain(n))
	}
	// Only a layout that somebody has chosen is written. Any other is left to the fleet that gets the file.
	if q.Replicas == 5 {
		put(node, "replicas", plain(q.Replicas))
	} else if q.Replicas == 2 && e.holds(layout{replicas: 3}) {
		put(node, "replicas", plain(q.Replicas))
		put(node, "witnesses", plain(q.Witnesses))
	}
	defaults, _ := api.CompleteQueueOptions(nil)
	e.addOptions(node, q.Options, defaults)
	addLabels(node, q.Labels)
	if len(groups) == 0 {
		return
	}
	list := sequence()
	put(node, "groups", list)
	for _, name := range slices.Sorted(maps.Keys(groups)) {
		policy := groups[name].Config
		defaults, _ := api.CompleteGroupConfig(nil)
		e.addOptions(named(list, name), policy, defaults)
	}
}

// addOptions never writes `paused: false`, with which every later apply would end an operator's pause.
func (e exporter) addOptions(node *yaml.Node, m, defaults proto.Message) {
	queueOptions, _ := m.(*tierqv1.QueueOptions)
	for _, o := range OptionsOf(m) {
		text := o.Text(m)
		unused := strings.HasPrefix(o.Key, "retain_") && queueOptions.GetMode() != tierqv1.QueueMode_QUEUE_MODE_LOG
		switch {
		case text == o.Text(defaults) && (e.short || unused || o.Key == "paused"):
		case o.Unit == Filter:
			list := sequence()
			for _, clause := range o.Get(m).Message().Interface().(*tierqv1.Filter).Lines() {
				list.Content = append(list.Content, literal(clause))
			}
			put(node, o.Key, list)
		case o.field.IsList():
			list := sequence()
			list.Style = yaml.FlowStyle
			for _, item := range o.items(m) {
				list.Content = append(list.Content, plain(item))
			}
			put(node, o.Key, list)
		case o.field.Kind() == protoreflect.StringKind:
			put(node, o.Key, quotable(text))
		default:
			put(node, o.Key, plain(text))
		}
	}
}

func mapping() *yaml.Node  { return &yaml.Node{Kind: yaml.MappingNode} }
func sequence() *yaml.Node { return &yaml.Node{Kind: yaml.SequenceNode} }

func plain(v any) *yaml.Node { return &yaml.Node{Kind: yaml.ScalarNode, Value: fmt.Sprint(v)} }

// quotable is a text that gets quotes if YAML would take it for something else.
func quotable(text string) *yaml.Node {
	return &yaml.Node{Kind: yaml.ScalarNode, Tag: "!!str", Value: text}
}

func put(m *yaml.Node, key string, value *yaml.Node) {
	m.Content = append(m.Content, plain(key), value)
}

// named adds a definition to a list, and returns it.
func named(list *yaml.Node, name string) *yaml.Node {
	node := mapping()
	put(node, "name", quotable(name))
	list.Content = append(list.Content, node)
	return node
}
