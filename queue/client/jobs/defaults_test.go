package jobs

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
)

// A process that is killed costs each of its running jobs an attempt.
func TestADefaultStopEndsBeforeKubernetesKills(t *testing.T) {
	const gracePeriod, closingStreams = 30 * time.Second, 3 * time.Second
	var w Worker
	w.ensureDefaults()
	assert.Less(t, w.Consume.DrainTimeout+stuckAfter+closingStreams, gracePeriod)
}
