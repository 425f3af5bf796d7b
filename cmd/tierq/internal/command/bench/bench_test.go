package bench

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
)

func TestBareLoopFitsTheLimitsOfAHost(t *testing.T) {
	for _, c := range []struct{ size, inFlight, batch, commands int }{
		{0, 1, 1, 1},
		{256, 64, 64, 1},
		{256, 1024, 128, 8},
		{16384, 1024, 64, 8},
		{1 << 20, 8192, 1, 64},
	} {
		r := proposeRequest("q", c.size, c.inFlight, time.Minute)
		assert.EqualValues(t, c.batch, r.Batch, "%+v", c)
		assert.EqualValues(t, c.commands, r.InFlight, "%+v", c)
		assert.EqualValues(t, 30_000, r.DurationMs)
	}
}
