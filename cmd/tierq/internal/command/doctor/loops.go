package doctor

import (
	"context"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
)

// knownGroups are the groups of a tenant's queues, as far as they have been read.
type knownGroups map[string][]*tierqv1.Group

// of asks for a queue that dead letters lead to, unless it is known. A queue that is missing leads nowhere.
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
