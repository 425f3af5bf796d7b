// Package address tells the HOST:PORT addresses that can be given to others from those that can only be bound, and
// binds listeners.
package address

import (
	"net"
	"net/netip"
	"regexp"
	"strings"
)

// Unspecified reports whether addr stands for every address of a machine, as 0.0.0.0:7188, [::]:7188 and :7188 do.
// Whoever dials such an address reaches their own machine.
func Unspecified(addr string) bool {
	host, _, err := net.SplitHostPort(addr)
	return err == nil && (host == "" || parse(host).IsUnspecified())
}

// Loopback reports whether only the machine itself can reach addr.
func Loopback(addr string) bool {
	host, _, err := net.SplitHostPort(addr)
	return err == nil && (host == "localhost" || parse(host).IsLoopback())
}

// parse returns the zero address for a name.
func parse(host string) netip.Addr {
	ip, _ := netip.ParseAddr(host)
	return ip.WithZone("").Unmap()
}

// Told returns addr if a client may be sent there, and "" otherwise.
func Told(addr string) string {
	if Unspecified(addr) {
		return ""
	}
	return addr
}

// At returns " at ADDR" for a sentence that names a host, or "" if no client may be sent to addr.
func At(addr string) string {
	if Told(addr) == "" {
		return ""
	}
	return " at " + addr
}

// named matches the two ways in which refusals name an address.
var named = regexp.MustCompile(`( at|: go to) (\[[0-9a-f:.]+\]|[0-9.]*):[0-9]+`)

// Hide takes the unspecified addresses out of a refusal's text.
func Hide(text string) string {
	return named.ReplaceAllStringFunc(text, func(phrase string) string {
		switch {
		case !Unspecified(phrase[strings.LastIndexByte(phrase, ' ')+1:]):
			return phrase
		case phrase[0] == ':':
			return ": go to another host"
		}
		return ""
	})
}
