package doctor

import (
	"context"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
)

// knownGroups caches the groups of a tenant's queues by queue name, for the check that finds loops of dead-letter
// queues.
type knownGroups map[string][]*tierqv1.Group

// of returns the groups of a queue, and fetches them if they are not cached. A queue that is missing or cannot be read
// counts as having no groups, which ends the chain of dead-letter queues.
func (k knownGroups) of(ctx context.Context, c *client.Client, queue string) []*tierqv1.Group {
	if _, known := k[queue]; !known {
		gs, err := c.ListGroups(ctx, queue)
		if err != nil {
			gs = nil
		}
		k[queue] = gs
	}
	return k[queue]
}
