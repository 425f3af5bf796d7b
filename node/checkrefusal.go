package node

import (
	"fmt"
	"strings"

	"github.com/tierq/tierq/queue/code"
	"github.com/tierq/tierq/swarm"
)

// refuseCheck returns the error of a comparison in which no replica can take part. Only an older version needs the
// operator; all other reasons may pass by themselves.
func refuseCheck(members []swarm.Member) error {
	var reasons []string
	for _, m := range members {
		if m.Absent == errOlderVersion.Error() {
			return code.New(code.LimitReached,
				"no running host of the partition has a version that compares replicas: upgrade those hosts")
		}
		reasons = append(reasons, fmt.Sprintf("host %d: %s", m.Host, m.Absent))
	}
	return code.New(code.Unavailable, "no replica can be compared now (%s): repeat after a pause",
		strings.Join(reasons, "; "))
}
