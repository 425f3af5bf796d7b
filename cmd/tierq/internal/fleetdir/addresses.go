package fleetdir

import (
	"errors"
	"io/fs"
	"net"
	"os"
	"regexp"
	"slices"
	"strings"
)

// AddressList is the value of TIERQ_ADDR in a file of the directory.
type AddressList struct {
	Path string
	// Addresses are those of the full hosts.
	Addresses string
	// ForClients tells client/client.env from operator/env.
	ForClients bool
	// Custom says that the operator has written another list, which stays.
	Custom bool
}

var addressLine = regexp.MustCompile(`(?m)^(?:export +)?TIERQ_ADDR=["']?([^"'\s]*)`)

// UpdateAddresses writes the addresses of the full hosts that have a folder into client/client.env and operator/env.
// The other lines stay. It returns the lists that differed. A missing file stays missing.
func (d Dir) UpdateAddresses() (differing []AddressList, _ error) {
	_, hosts, err := d.open()
	if err != nil {
		return nil, err
	}
	want := apiAddresses(hosts)
	for _, l := range []AddressList{
		{Path: d.Path("client", "client.env"), Addresses: want, ForClients: true},
		{Path: d.Path("operator", "env"), Addresses: want},
	} {
		text, err := os.ReadFile(l.Path)
		if errors.Is(err, fs.ErrNotExist) || want == "" {
			continue
		} else if err != nil {
			return differing, err
		}
		at := addressLine.FindSubmatchIndex(text)
		if at != nil && string(text[at[2]:at[3]]) == want {
			continue
		}
		if l.Custom = at == nil || isCustom(string(text[at[2]:at[3]]), hosts); !l.Custom {
			if err := replace(l.Path, slices.Concat(text[:at[2]], []byte(want), text[at[3]:])); err != nil {
				return differing, err
			}
		}
		differing = append(differing, l)
	}
	return differing, nil
}

// isCustom reports whether a list leads to the fleet by a further name of its certificates, such as that of a load
// balancer. Any other name that is no host's belongs to a host that has left, or fails the check of the certificate.
func isCustom(list string, hosts []Host) bool {
	for address := range strings.SplitSeq(list, ",") {
		name, _, err := net.SplitHostPort(address)
		if err != nil {
			return true // Create writes only NAME:PORT.
		}
		isHost := slices.ContainsFunc(hosts, func(h Host) bool { return h.name == name })
		if !isHost && slices.ContainsFunc(hosts, func(h Host) bool { return h.cert.VerifyHostname(name) == nil }) {
			return true
		}
	}
	return false
}
