package home

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestOnlyPatientAcksWaitForTheBeat(t *testing.T) {
	const now, wait = time.Second, 30 * time.Millisecond
	waiting := func(until time.Duration, patient int) *batcher {
		b := &batcher{untilBeat: func() time.Duration { return until }}
		for range patient {
			b.add(&op{patient: true}, now)
		}
		return b
	}
	require.Equal(t, now+wait, waiting(wait, 2).due())
	require.LessOrEqual(t, waiting(0, 2).due(), now, "the host does not beat")
	require.LessOrEqual(t, waiting(wait, ackCount).due(), now, "the command is full")
	b := waiting(wait, 2)
	b.add(&op{}, now)
	require.LessOrEqual(t, b.due(), now, "a consumer waits for its ack")
}
