package memnet

import (
	"context"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func readError(from net.Conn) error {
	_, err := from.Read(make([]byte, 1))
	return err
}

func TestKillClosesOneMachine(t *testing.T) {
	onNet(t, func(t *testing.T, n *Net) {
		ab, ba := connect(t, n, a, "10.0.0.2:1")
		ac, ca := connect(t, n, a, "10.0.0.3:1")
		_, err := n.Listen("10.0.0.2:2")
		require.NoError(t, err)
		write(t, ba, "last words")
		n.Kill(b)
		got, err := io.ReadAll(ab)
		require.NoError(t, err)
		require.Equal(t, "last words", string(got))
		_, err = n.Dial(t.Context(), dialerAt(a), "10.0.0.2:2")
		require.ErrorIs(t, err, syscall.ECONNREFUSED)
		require.Equal(t, ms, trip(t, ac, ca))
	})
}

func TestPowerLossIsSilentUntilAWriteAfterTheBoot(t *testing.T) {
	onNet(t, func(t *testing.T, n *Net) {
		ab, _ := connect(t, n, a, "10.0.0.2:1")
		n.PowerOff(b)
		require.Equal(t, never, trip(t, ab, ab))
		_, err := n.Dial(t.Context(), dialerAt(a), "10.0.0.2:1")
		require.ErrorIs(t, err, context.DeadlineExceeded)

		n.PowerOn(b)
		began := time.Now()
		time.AfterFunc(time.Hour, func() { write(t, ab, "x") })
		require.ErrorIs(t, readError(ab), syscall.ECONNRESET)
		require.Equal(t, time.Hour+2*ms, time.Since(began))
	})
}

func TestKeepAliveBreaksAConnectionAfterALongCut(t *testing.T) {
	onNet(t, func(t *testing.T, n *Net) {
		n.KeepAlive = true
		ab, ba := connect(t, n, a, "10.0.0.2:1")
		n.Cut(Link{From: a})
		time.Sleep(149 * time.Second)
		n.Heal(Link{})
		require.Equal(t, ms, trip(t, ab, ba))

		n.Cut(Link{From: a})
		began := time.Now()
		require.ErrorIs(t, readError(ba), syscall.ECONNRESET)
		require.Equal(t, 150*time.Second, time.Since(began))
		n.Heal(Link{})
		_, err := ab.Write([]byte("x"))
		require.ErrorIs(t, err, syscall.EPIPE)
	})
}

func TestWindowBlocksAWriterUntilTheReaderReads(t *testing.T) {
	onNet(t, func(t *testing.T, n *Net) {
		n.Window = 2
		ab, ba := connect(t, n, a, "10.0.0.2:1")
		write(t, ab, "ab")
		require.NoError(t, ab.SetWriteDeadline(time.Now().Add(time.Second)))
		_, err := ab.Write([]byte("c"))
		require.ErrorIs(t, err, os.ErrDeadlineExceeded)

		require.NoError(t, ab.SetWriteDeadline(time.Time{}))
		began := time.Now()
		time.AfterFunc(time.Minute, func() { _ = readError(ba) })
		write(t, ab, "c")
		require.Equal(t, time.Minute, time.Since(began))
	})
}

func TestLossDelaysPacketsAndDropsNone(t *testing.T) {
	onNet(t, func(t *testing.T, n *Net) {
		ab, ba := connect(t, n, a, "10.0.0.2:1")
		n.Rand = rand.New(rand.NewPCG(1, 1))
		n.SetLoss(Link{From: a}, 0.25)
		late := 0
		for range 200 {
			took := trip(t, ab, ba)
			require.Less(t, took, never)
			if took >= retransmit {
				late++
			}
			require.InDelta(t, ms, trip(t, ba, ab), float64(ms/2))
		}
		require.InDelta(t, 50, late, 20)
	})
}

func TestUserTimeoutBreaksAConnectionWhosePacketStaysLost(t *testing.T) {
	onNet(t, func(t *testing.T, n *Net) {
		ab, _ := connect(t, n, a, "10.0.0.2:1")
		n.Rand = rand.New(rand.NewPCG(1, 1))
		n.SetLoss(Link{From: a}, 0.999)
		ab.(*conn).SetUserTimeout(5 * time.Second)
		began := time.Now()
		_, err := ab.Write([]byte{1})
		require.NoError(t, err)
		n.SetLoss(Link{From: a}, 0)
		require.ErrorIs(t, readError(ab), syscall.ECONNRESET)
		require.Equal(t, 5*time.Second, time.Since(began))
		require.EqualValues(t, 4, ab.(*conn).Retransmits(), "after 0.2, 0.6, 1.4 and 3 s")
	})
}
