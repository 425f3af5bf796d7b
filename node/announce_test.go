package node

import (
	"net"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
)

func TestDevAnnouncesItsAdminPort(t *testing.T) {
	addr := &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: 7191}
	for want, admin := range map[string]net.Addr{"admin http://127.0.0.1:7191\n": addr, "admin off\n": nil} {
		var out strings.Builder
		d := &Dev{Nodes: []*Node{{apiAddr: addr, adminAddr: admin}, {apiAddr: addr}}}
		d.announce(DevConfig{Out: &out})
		assert.Contains(t, out.String(), want)
	}
}

func TestDevAnnouncesAnAddressThatCanBeCalled(t *testing.T) {
	for _, tc := range []struct {
		bound       net.Addr
		api, called string
		want        string
	}{
		{&net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: 7188}, "", "", "  tierq doctor\n"},
		{&net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: 7188}, "", "other:7188", "  tierq doctor --addr 127.0.0.1:7188\n"},
		{&net.TCPAddr{IP: net.IPv6unspecified, Port: 7188}, "0.0.0.0:7188", "", "  tierq doctor\n"},
		{&net.TCPAddr{IP: net.IPv6unspecified, Port: 80}, ":80", "", "  tierq doctor --addr 127.0.0.1:80\n"},
		{&net.TCPAddr{IP: net.IPv6loopback, Port: 80}, "[::1]:80", "", "  tierq doctor --addr '[::1]:80'\n"},
	} {
		var out strings.Builder
		d := &Dev{Nodes: []*Node{{apiAddr: tc.bound}, {apiAddr: tc.bound}}}
		d.announce(DevConfig{Out: &out, API: tc.api, ProgramAddr: tc.called})
		assert.Contains(t, out.String(), tc.want)
	}
}

func TestDevAnnouncesItsConsole(t *testing.T) {
	var out strings.Builder
	addr := &net.TCPAddr{IP: net.IPv4zero, Port: 7200}
	(&Dev{Nodes: []*Node{{apiAddr: addr}, {apiAddr: addr}}}).announce(DevConfig{Out: &out})
	assert.Contains(t, out.String(), " http://127.0.0.1:7200/console/\n")
}
