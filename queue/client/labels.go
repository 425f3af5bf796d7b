package client

import (
	"context"
	"strings"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/code"
)

// SetLabels replaces all labels of a queue. version is the LabelsVersion that DescribeQueue told; after somebody
// else's change the call is refused with MUTATION_FENCED.
func (c *Client) SetLabels(ctx context.Context, queue string, labels map[string]string,
	version uint64) (*tierqv1.Queue, error) {
	configure := func(a *apis) method[tierqv1.ConfigureQueueRequest, tierqv1.ConfigureQueueResponse] {
		return a.admin().ConfigureQueue
	}
	res, err := call(ctx, c, write(true), configure,
		&tierqv1.ConfigureQueueRequest{Queue: queue, NewLabels: &tierqv1.QueueLabels{Labels: labels, Version: version}})
	if code.Is(err, code.InvalidArgument) && strings.HasPrefix(code.Of(err).Text, "options.version") {
		return nil, code.New(code.LimitReached, "labels: the host runs an older version, which cannot change them: "+
			"finish the upgrade of the fleet")
	}
	return res.GetQueue(), err
}
