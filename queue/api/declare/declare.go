// Package declare compares what a create asks for with a queue or group that exists. Hosts, the Go client and its
// fake fleet share the rules, and a deploy tool can use them to show what a create would refuse:
//
//   - An option at its zero value is not named, and any value satisfies it.
//   - A named option must take effect. A group differs if it has an option that is not named and overrides a named
//     option: see [ClearOverrides].
//   - A pause, a start position and a home say how something new begins. Operators change them later, so they are
//     never compared.
//   - A queue without key order may have more partitions than a create names, because it can grow. Partitions that
//     are still being made count.
package declare

import (
	"fmt"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/tierq/tierq/internal/advice"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/code"
)

// Remedy says how a difference can be removed.
type Remedy uint8

// The remedies.
const (
	Configure Remedy = iota
	Grow
	Recreate // No create and no Ensure… changes the option. Only the layout can change in another way.
)

// Difference is a named option that has another value. Option is the name of the API's field.
type Difference struct {
	Option, Have, Want string
	Remedy             Remedy
	// Overrides is set if Option itself is not named. It is the named option that Option leaves without effect.
	Overrides string
}

// Differences are listed in the order of the API's fields, with the overriding options last.
type Differences []Difference

// Need reports whether some difference needs the remedy.
func (ds Differences) Need(r Remedy) bool {
	return slices.ContainsFunc(ds, func(d Difference) bool { return d.Remedy == r })
}

// String names each option with both values.
func (ds Differences) String() string {
	parts := make([]string, len(ds))
	for i, d := range ds {
		parts[i] = fmt.Sprintf("%s is %s, not %s", d.Option, d.Have, d.Want)
		if d.Overrides != "" {
			parts[i] = fmt.Sprintf("%s is set and overrides %s", d.Option, d.Overrides)
		}
	}
	return strings.Join(parts, "; ")
}

// Queue compares a queue with a create.
func Queue(have *tierqv1.Queue, want *tierqv1.CreateQueueRequest) Differences {
	ds := compare(have.GetOptions(), want.GetOptions())
	// Older hosts do not tell the layout.
	if h, w := have.GetReplicas(), want.GetReplicas(); h != 0 && w != 0 {
		if h != w || have.GetWitnesses() != want.GetWitnesses() {
			is, asked := layout(h, have.GetWitnesses()), layout(w, want.GetWitnesses())
			ds = append(ds, Difference{"replicas", is, asked, Recreate, ""})
		}
	}
	h, w := max(uint32(len(have.GetPartitions())), have.GetGrowingTo()), want.GetPartitions()
	switch keyed := have.GetOptions().GetOrdering() == tierqv1.Ordering_ORDERING_KEY; {
	case keyed && w != 0 && w != h:
		ds = append(ds, Difference{"partitions", fmt.Sprint(h), fmt.Sprint(w), Recreate, ""})
	case w > h:
		ds = append(ds, Difference{"partitions", fmt.Sprint(h), fmt.Sprint(w), Grow, ""})
	}
	return ds
}

func layout(replicas, witnesses uint32) string {
	if witnesses == 0 {
		return fmt.Sprint(replicas)
	}
	return fmt.Sprintf("%d with %d witness", replicas, witnesses)
}

// Group compares a group's policy with that of a create.
func Group(have, want *tierqv1.GroupConfig) Differences {
	merged := &tierqv1.GroupConfig{}
	proto.Merge(merged, have)
	return append(compare(have, want), merge(merged, want)...)
}

// Merge sets the options that want names in have, and clears the other options that would override them.
func Merge[M *tierqv1.QueueOptions | *tierqv1.GroupConfig](have, want M) {
	merge(any(have).(proto.Message), any(want).(proto.Message))
}

func merge(have, want proto.Message) (cleared Differences) {
	to, from := have.ProtoReflect(), want.ProtoReflect()
	for _, f := range named(from) {
		if f.Name() == "limits" {
			merge(to.Mutable(f).Message().Interface(), from.Get(f).Message().Interface())
			continue
		}
		to.Set(f, from.Get(f))
	}
	policy, ok := have.(*tierqv1.GroupConfig)
	if !ok {
		return nil
	}
	return ClearOverrides(policy, func(option string) bool {
		return from.Has(from.Descriptor().Fields().ByName(protoreflect.Name(option)))
	})
}

func compare(have, want proto.Message) (ds Differences) {
	h, w := have.ProtoReflect(), want.ProtoReflect()
	for _, f := range named(w) {
		if f.Name() == "limits" { // Each limit is an option of its own.
			ds = append(ds, compare(h.Get(f).Message().Interface(), w.Get(f).Message().Interface())...)
			continue
		}
		d := Difference{Option: string(f.Name()), Have: text(f, h.Get(f)), Want: text(f, w.Get(f))}
		if d.Option == "ordering" {
			d.Remedy = Recreate
		}
		if d.Have != d.Want {
			ds = append(ds, d)
		}
	}
	return ds
}

// named lists the options that m sets.
func named(m protoreflect.Message) (out []protoreflect.FieldDescriptor) {
	fields := m.Descriptor().Fields()
	for i := range fields.Len() {
		if f := fields.Get(i); m.Has(f) && f.Name() != "paused" && f.Name() != "version" && !isEmpty(f, m.Get(f)) {
			out = append(out, f)
		}
	}
	return out
}

func isEmpty(f protoreflect.FieldDescriptor, v protoreflect.Value) bool {
	return f.Message() != nil && v.Message().Interface().(interface{ IsEmpty() bool }).IsEmpty()
}

// text writes a value. Two values of a field have the same text only if they are equal.
func text(f protoreflect.FieldDescriptor, v protoreflect.Value) string {
	switch {
	case f.IsList():
		items := make([]string, v.List().Len())
		for i := range items {
			items[i] = v.List().Get(i).String()
		}
		return "[" + strings.Join(items, ",") + "]"
	case f.Name() == "filter":
		return filterText(v.Message().Interface().(*tierqv1.Filter))
	case f.Message() != nil:
		return v.Message().Interface().(*tierqv1.Rate).Text()
	case f.Kind() == protoreflect.StringKind:
		return fmt.Sprintf("%q", v.String())
	case f.Kind() == protoreflect.EnumKind:
		if known := f.Enum().Values().ByNumber(v.Enum()); known != nil {
			return string(known.Name())
		}
	}
	return v.String()
}

// QueueRefusal is the answer to a create that differs from a queue; nil if nothing differs.
func QueueRefusal(name string, ds Differences) error {
	if len(ds) == 0 {
		return nil
	}
	var fixes, fixed []string
	ensures := ", or with EnsureQueue of the Go client"
	if ds.Need(Configure) {
		fixes = append(fixes, advice.Command("tierq queue configure %s %s", name, ds.flags()))
	}
	for _, d := range ds {
		switch {
		case d.Option == "replicas":
			replicas, _, _ := strings.Cut(d.Want, " ") // The number implies the witness.
			fixes, ensures = append(fixes, advice.Command("tierq queue configure %s --replicas %s", name, replicas)), ""
		case d.Remedy == Grow:
			fixes = append(fixes, advice.Command("tierq queue grow %s --partitions %s", name, d.Want))
		case d.Remedy == Recreate:
			fixed = append(fixed, d.Option)
		}
	}
	fix := "change the queue with " + strings.Join(fixes, " and ") + ensures
	if len(fixed) > 0 {
		fix = "this queue's " + strings.Join(fixed, " and ") + " cannot change, so create a queue of another name"
	}
	return code.New(code.QueueExistsMismatch, "queue %q exists with other options (%v): %s", name, ds, fix)
}

// GroupRefusal is the answer to a create that differs from a group; nil if nothing differs.
func GroupRefusal(queue, name string, ds Differences) error {
	if len(ds) == 0 {
		return nil
	}
	return code.New(code.GroupExistsMismatch, "group %q exists with other options (%v): change the group with %s, or "+
		"with EnsureGroup of the Go client",
		name, ds, advice.Command("tierq group configure %s %s %s", queue, name, ds.flags()))
}
