package tcpinfo

import (
	"io"
	"net"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

func TestRetransmitsCountsLostSegments(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer listener.Close()
	sender, err := net.Dial("tcp", listener.Addr().String())
	require.NoError(t, err)
	defer sender.Close()
	receiver, err := listener.Accept()
	require.NoError(t, err)
	defer receiver.Close()
	send := func() {
		_, err := sender.Write([]byte{1})
		require.NoError(t, err)
	}

	send()
	_, err = io.ReadFull(receiver, make([]byte, 1))
	require.NoError(t, err)
	require.Eventually(t, func() bool { return Retransmits(sender) == 0 }, time.Minute, time.Millisecond)

	raw, err := receiver.(*net.TCPConn).SyscallConn()
	require.NoError(t, err)
	dropAll := &unix.SockFprog{Len: 1, Filter: &unix.SockFilter{Code: unix.BPF_RET | unix.BPF_K}}
	require.NoError(t, raw.Control(func(fd uintptr) {
		err = unix.SetsockoptSockFprog(int(fd), unix.SOL_SOCKET, unix.SO_ATTACH_FILTER, dropAll)
	}))
	require.NoError(t, err)
	send()
	require.Eventually(t, func() bool { return Retransmits(sender) > 0 }, time.Minute, time.Millisecond)

	require.NoError(t, sender.Close())
	require.Zero(t, Retransmits(sender))
	require.Zero(t, Retransmits(nil))
}
