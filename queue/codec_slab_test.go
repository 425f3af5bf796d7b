package queue

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// Three replicas decode every command, so a lone message must not pay for a whole slab.
func TestDecoderMakesRoomOnlyForTheMessagesOfItsCommand(t *testing.T) {
	for _, n := range []int{1, 10, 100} {
		c := &Enqueue{Publishes: make([]Publish, n)}
		for i := range c.Publishes {
			c.Publishes[i].Messages = []Message{{Body: make([]byte, 1024)}}
		}
		d := decoder{b: c.append(nil)}
		require.Equal(t, c, d.enqueue(0))
		require.Empty(t, d.slab, "%d publishes", n)
	}
}
