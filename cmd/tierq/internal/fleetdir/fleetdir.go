// Package fleetdir writes the directory of `tierq init`, which has all files of a fleet with TLS, tokens and an audit
// log. It calls no host.
//
//	deploy        copies the hosts' folders to their machines over SSH, and runs install there
//	hosts/NAME/   host.yaml, host.pem, host.key, ca.pem, install, and operator.token on a full host
//	operator/     ca.pem, ca.key, operator.token, env for the operator's shell, and last-id
//	client/       ca.pem and client.env, for applications; no secrets
//
// The hosts' folders are the only list of hosts. Renew replaces the CA's files and the certificates, and
// UpdateAddresses the address lists. No other file that users have is ever replaced.
package fleetdir

import (
	"cmp"
	_ "embed"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/tierq/tierq/node"
)

var (
	//go:embed deploy.sh
	deployScript []byte
	//go:embed install.sh
	installScript []byte
)

// Dir is the path of a fleet's directory.
type Dir string

// Path returns the path of a file in the directory.
func (d Dir) Path(names ...string) string { return filepath.Join(string(d), filepath.Join(names...)) }

// InputError is a request that cannot be carried out. Nothing was changed.
type InputError string

func (e InputError) Error() string { return string(e) }

func refusef(format string, args ...any) error { return InputError(fmt.Sprintf(format, args...)) }

// Hosts names new hosts, each as NAME or NAME:PORT.
type Hosts struct {
	Full, Witnesses []string
	// SANs are further names for the certificates of the full hosts.
	SANs []string
}

// Create fills a new or empty directory.
func (d Dir) Create(request Hosts, now time.Time) ([]Host, error) {
	hosts, err := request.parse(nil, 0)
	if err != nil {
		return nil, err
	}
	if len(request.Full) < 2 || len(hosts) < 3 {
		return nil, refusef("a fleet needs two full hosts and a witness, or three full hosts: " +
			"name them as in --full q1,q2 --witness q3")
	}
	path, err := filepath.Abs(string(d))
	if err != nil {
		return nil, err
	}
	if entries, err := os.ReadDir(path); len(entries) > 0 || err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, refusef("--dir: %s exists, and is not an empty directory: name a new one, or extend its fleet "+
			"with `tierq init add`", d)
	}
	ca, err := newAuthority(now)
	if err != nil {
		return nil, err
	}
	token := []byte(node.NewOperatorToken() + "\n")
	clientCA := "/etc/tierq/ca.pem"
	if hosts[0].Local() {
		clientCA = filepath.Join(path, "client", "ca.pem")
	}
	all := files{
		".gitignore":              {[]byte("*\n"), public},
		"operator/ca.pem":         {ca.bundle(), public},
		"operator/ca.key":         {ca.keyPEM, secret},
		"operator/operator.token": {token, secret},
		"operator/last-id":        {fmt.Appendln(nil, len(hosts)), public},
		"operator/env": {fmt.Appendf(nil, "export TIERQ_ADDR=%s\nexport TIERQ_CA=%s\nexport TIERQ_TOKEN_FILE=%s\n",
			apiAddresses(hosts), shellWord(filepath.Join(path, "operator", "ca.pem")),
			shellWord(filepath.Join(path, "operator", "operator.token"))), public},
		"client/ca.pem": {ca.bundle(), public},
		"client/client.env": {
			fmt.Appendf(nil, "TIERQ_ADDR=%s\nTIERQ_CA=%s\n", apiAddresses(hosts), shellWord(clientCA)), public},
	}
	if !hosts[0].Local() {
		all["deploy"] = file{deployScript, program}
	}
	for i := range hosts {
		h := &hosts[i]
		folder, err := h.files(ca, h.config(hosts), token, request.SANs, now)
		if err != nil {
			return nil, err
		}
		for name, f := range folder {
			all[filepath.Join("hosts", h.Folder, name)] = f
		}
	}
	return hosts, all.create(path, func(staged string) (err error) {
		for _, h := range hosts {
			err = errors.Join(err, checkHost(filepath.Join(staged, "hosts", h.Folder)))
		}
		return err
	})
}

// Add writes the folder of one more host. The host gets the settings of the newest host with its role.
func (d Dir) Add(request Hosts, now time.Time) (Host, error) {
	if len(request.Full)+len(request.Witnesses) != 1 {
		return Host{}, refusef("name one host, with --full NAME or --witness NAME")
	}
	ca, hosts, err := d.open()
	if err != nil {
		return Host{}, err
	}
	if ca.cert.NotAfter.Before(now.Add(hostLife)) {
		return Host{}, refusef("the CA expires on %s: first renew the certificates, which extends the CA",
			ca.cert.NotAfter.UTC().Format(time.DateOnly))
	}
	// An id is never used again, even if its host's folder is gone.
	text, _ := os.ReadFile(d.Path("operator", "last-id"))
	lastID, _ := strconv.ParseUint(strings.TrimSpace(string(text)), 10, 64)
	added, err := request.parse(hosts, max(lastID, hosts[len(hosts)-1].ID))
	if err != nil {
		return Host{}, err
	}
	h := added[0]
	if _, err := os.Lstat(d.Path("hosts", h.Folder)); err == nil {
		return Host{}, refusef("%s exists: move it away", d.Path("hosts", h.Folder))
	}
	config, sans := h.config(append(hosts, h)), request.SANs
	for _, model := range slices.Backward(hosts) {
		if model.Role == h.Role {
			sans = append(sans, model.sans...)
			if config, err = withSettingsOf(d.Path("hosts", model.Folder, "host.yaml"), config); err != nil {
				return Host{}, err
			}
			break
		}
	}
	token, err := os.ReadFile(d.Path("operator", "operator.token"))
	if err != nil {
		return Host{}, err
	}
	folder, err := h.files(ca, config, token, sans, now)
	if err != nil {
		return Host{}, err
	}
	if err := folder.create(d.Path("hosts", h.Folder), checkHost); err != nil {
		return Host{}, err
	}
	return h, replace(d.Path("operator", "last-id"), fmt.Appendln(nil, h.ID))
}

// open reads the CA and the hosts, of which there is at least one. The hosts are sorted by id.
func (d Dir) open() (*authority, []Host, error) {
	ca, err := loadAuthority(d.Path("operator", "ca.pem"), d.Path("operator", "ca.key"))
	if err != nil {
		return nil, nil, refusef("--dir: read the CA: %v: name the directory that `tierq init` has written", err)
	}
	entries, _ := os.ReadDir(d.Path("hosts"))
	var hosts []Host
	for _, e := range entries {
		if e.Type().IsRegular() || strings.HasPrefix(e.Name(), ".") {
			continue
		}
		h, err := readHost(d.Path("hosts", e.Name()))
		if err != nil {
			return nil, nil, refusef("%v", err)
		}
		if !ca.signed(h.cert) {
			return nil, nil, refusef("%s is not from the CA in %s: move that host's folder away",
				d.Path("hosts", h.Folder, "host.pem"), d.Path("operator"))
		}
		hosts = append(hosts, h)
	}
	if len(hosts) == 0 {
		return nil, nil, refusef("--dir: %s has no hosts: copy each host's /etc/tierq back into it", d.Path("hosts"))
	}
	slices.SortFunc(hosts, func(a, b Host) int { return cmp.Compare(a.ID, b.ID) })
	return ca, hosts, nil
}

func apiAddresses(hosts []Host) string {
	var addresses []string
	for _, h := range hosts {
		if h.API != "" {
			addresses = append(addresses, h.API)
		}
	}
	return strings.Join(addresses, ",")
}
