//go:build linux

package rig

import (
	"fmt"
	"path/filepath"
	"strings"

	"github.com/tierq/tierq/host/freeport"
)

// Place holds the identity, the addresses and the paths of one host.
type Place struct {
	ID   uint64
	Role string // full or witness
	// The addresses are on loopback. A witness has no API.
	Raft, Peer, API, Admin string
	// Dir is the data directory, Config the configuration file, and Log the file for the process's output.
	Dir, Config, Log string
}

// NewPlace picks free ports for a host, and names its files in dir. It creates no file.
func NewPlace(dir string, id uint64, role string) (Place, error) {
	name := filepath.Join(dir, fmt.Sprint("host-", id))
	p := Place{ID: id, Role: role, Dir: name, Config: name + ".yaml", Log: name + ".log"}
	addrs := []*string{&p.Raft, &p.Peer, &p.Admin}
	if role == "full" {
		addrs = append(addrs, &p.API)
	}
	for _, addr := range addrs {
		port, err := freeport.Get()
		if err != nil {
			return Place{}, err
		}
		*addr = fmt.Sprint("127.0.0.1:", port)
	}
	return p, nil
}

// YAML returns the host's configuration file. Each host of the fleet gets a failure domain of its own.
func (p Place) YAML(logLevel string, fleet []Place) string {
	var b strings.Builder
	fmt.Fprintf(&b, "host: %d\ndata: %s\nadmin: %s\nlog: %s\nhosts:\n", p.ID, p.Dir, p.Admin, logLevel)
	for _, o := range fleet {
		fmt.Fprintf(&b, "  - {id: %d, role: %s, raft: %s, peer: %s, domain: d%d", o.ID, o.Role, o.Raft, o.Peer, o.ID)
		if o.API != "" {
			fmt.Fprintf(&b, ", api: %s", o.API)
		}
		b.WriteString("}\n")
	}
	return b.String()
}

// Verb returns the command of tierq that runs the host.
func (p Place) Verb() string {
	if p.Role == "witness" {
		return "witness"
	}
	return "serve"
}
