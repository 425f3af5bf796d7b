package client

import (
	"cmp"

	"go.uber.org/zap"
	"google.golang.org/protobuf/proto"

	"github.com/tierq/tierq/internal/filters"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/code"
)

// widened returns want with a filter that also matches all that the group's filter matches. An old program that starts
// during a deploy must not take a new kind of message out of the group. A first filter is taken as it is, because no
// EnsureGroup can have removed one.
func (c *Client) widened(have *tierqv1.Group, want *tierqv1.CreateGroupRequest) (*tierqv1.CreateGroupRequest, error) {
	has, asked := have.Config.GetFilter(), want.Config.Filter
	if has.IsEmpty() || filters.Covers(asked, has) {
		return want, nil
	}
	union := filters.Union(has, asked)
	if union.Validate() != nil {
		return nil, code.New(code.GroupExistsMismatch, "group %q has another filter, and both do not fit into one: "+
			"set GroupSpec.ReplaceFilter if the group needs only the messages of the new one", want.Name)
	}
	c.warn("the group keeps getting messages that GroupSpec.Filter leaves out: ReplaceFilter narrows the filter",
		zap.String("queue", want.Queue), zap.String("group", want.Name), zap.Strings("filter", union.Lines()))
	want = proto.CloneOf(want)
	want.Config.Filter = cmp.Or(union, &tierqv1.Filter{})
	return want, nil
}
