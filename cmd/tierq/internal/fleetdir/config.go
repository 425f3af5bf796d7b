package fleetdir

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"

	"gopkg.in/yaml.v3"

	"github.com/tierq/tierq/node"
	"github.com/tierq/tierq/node/yamlfile"
)

const hostSettings = `
# The hosts authenticate each other.
tls: {cert: host.pem, key: host.key, ca: ca.pem}
tls_require_host_ids: true
`

const fullHostSettings = `
# Clients need TLS and a token, and admin operations go to the audit log.
api_tls: {cert: host.pem, key: host.key}
auth:
  required: true
  operator_token_file: operator.token
trail: {tenant: ops, queue: trail, create: true}
`

// config returns the host's file.
func (h *Host) config(fleet []Host) []byte {
	text := fmt.Appendf(nil, "# After a change, run `tierq config check` on this file, and restart the host.\n"+
		"host: %d\npaths_from_file: true\n", h.ID)
	if h.Local() {
		text = append(text, "data: data\n"...)
	} else {
		// A machine's own name may resolve to loopback, or to the address of a NAT.
		api := ""
		if h.Role == node.RoleFull {
			api = "api: " + strconv.Quote(h.address("", 0)) + ", "
		}
		text = fmt.Appendf(text, "data: /var/lib/tierq\nlisten: {%sraft: %q, peer: %q}\n",
			api, h.address("", 1), h.address("", 2))
	}
	text = fmt.Appendf(text, "admin: %s\n\nhosts:\n", h.address("127.0.0.1", 3))
	for _, other := range fleet {
		text = fmt.Appendf(text, "  - {id: %d, role: %s, raft: %q, peer: %q",
			other.ID, other.Role, other.Raft, other.Peer)
		if other.API != "" {
			text = fmt.Appendf(text, ", api: %q", other.API)
		}
		if other.Domain != "" && other.Domain != fmt.Sprint(other.ID) {
			text = fmt.Appendf(text, ", domain: %q", other.Domain)
		}
		text = append(text, "}\n"...)
	}
	if text = append(text, hostSettings...); h.Role == node.RoleFull {
		text = append(text, fullHostSettings...)
	}
	return text
}

// ownKeys differ from host to host.
var ownKeys = []string{"host", "hosts", "listen", "admin"}

// withSettingsOf returns another host's file, with the ownKeys of config. So a new host gets the operator's changes.
func withSettingsOf(path string, config []byte) ([]byte, error) {
	raw, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	var model, own yaml.Node
	if err := errors.Join(yaml.Unmarshal(raw, &model), yaml.Unmarshal(config, &own)); err != nil {
		return nil, refusef("%s: %v", path, err)
	}
	var pairs []*yaml.Node
	for _, from := range []*yaml.Node{&own, &model} {
		for pair := range slices.Chunk(from.Content[0].Content, 2) {
			if slices.Contains(ownKeys, pair[0].Value) == (from == &own) {
				pairs = append(pairs, pair...)
			}
		}
	}
	own.Content[0].Content = pairs
	var text bytes.Buffer
	encoder := yaml.NewEncoder(&text)
	encoder.SetIndent(2)
	err = errors.Join(encoder.Encode(&own), encoder.Close())
	return text.Bytes(), err
}

// checkHost returns the errors of `tierq config check` for a folder. The data directory is on another machine.
func checkHost(folder string) error {
	_, findings, err := node.CheckConfig(filepath.Join(folder, "host.yaml"))
	for _, f := range findings {
		if f.Kind == yamlfile.Wrong && f.Key != "data" {
			err = errors.Join(err, refusef("the new host's file would not start: %s", f.Text))
		}
	}
	return err
}
