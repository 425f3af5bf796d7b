package declare

import (
	"google.golang.org/protobuf/reflect/protoreflect"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

// overrides lists each option of a group that, while it is set, leaves other options without effect. A queue has no
// such option: a host refuses retain_ms in a work queue, for example.
var overrides = []struct {
	option protoreflect.Name
	over   []protoreflect.Name
}{
	{"delays_ms", []protoreflect.Name{"backoff_base_ms", "backoff_factor_permille", "backoff_cap_ms"}},
	{"unlimited_attempts", []protoreflect.Name{"max_attempts", "dead_at_receive"}},
}

// ClearOverrides completes a change of a group's policy, so that the options that the change names take effect. It
// clears unlimited_attempts for max_attempts or dead_at_receive, and delays_ms for an option of the backoff. An
// overriding option stays if the change names that option too.
//
// policy must already hold the change's values. names reports whether the change names a field of the API. The result
// lists the options that were cleared.
func ClearOverrides(policy *tierqv1.GroupConfig, names func(option string) bool) (cleared Differences) {
	m := policy.ProtoReflect()
	fields := m.Descriptor().Fields()
	for _, o := range overrides {
		f := fields.ByName(o.option)
		if !m.Has(f) || names(string(o.option)) {
			continue
		}
		for _, name := range o.over {
			under := fields.ByName(name)
			switchedOff := under.Kind() == protoreflect.BoolKind && !m.Has(under)
			if names(string(name)) && !switchedOff {
				have := text(f, m.Get(f))
				m.Clear(f)
				cleared = append(cleared,
					Difference{Option: string(o.option), Have: have, Want: text(f, m.Get(f)), Overrides: string(name)})
				break
			}
		}
	}
	return cleared
}
