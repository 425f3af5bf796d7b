//go:build linux && deploy

package deploy

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
)

// site is an admin machine, and the empty Debian machines that it reaches by name. The scripts in testdata stand in for
// ssh, sudo and systemctl.
type site struct {
	t        *testing.T
	network  *network
	admin    *container
	spaces   map[string]namespace
	machines map[string]*container
}

func newSite(t *testing.T, names ...string) *site {
	s := &site{t: t, network: newNetwork(t), spaces: map[string]namespace{}, machines: map[string]*container{}}
	for _, name := range names {
		s.spaces[name] = s.network.join()
		s.network.name(name, s.spaces[name].address)
	}
	s.admin = s.newMachine("admin", s.network.join())
	s.admin.dir = "/tmp"
	for _, name := range names {
		s.replace(name)
	}
	return s
}

func (s *site) newMachine(name string, ns namespace) *container {
	m := newDebian(s.t)
	m.ns, m.hostname, m.env = ns, name, []string{"PATH=/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"}
	run(s.t, "cp", "--remove-destination", "testdata/ssh", "testdata/sudo", "testdata/systemctl",
		filepath.Join(m.root, "usr/local/bin"))
	m.run("mkdir", "-p", "/var/lib/apt/lists/partial", "/var/cache/apt/archives/partial", "/var/log/apt")
	var status strings.Builder
	for _, name := range []string{"adduser", "ca-certificates"} { // Their files are there, but not on record.
		fmt.Fprintf(&status, "Package: %s\nStatus: install ok installed\nVersion: 1\nArchitecture: all\n"+
			"Maintainer: -\nDescription: -\n\n", name)
		writeFile(s.t, filepath.Join(m.root, "var/lib/dpkg/info", name+".list"), "")
	}
	writeFile(s.t, filepath.Join(m.root, "var/lib/dpkg/status"), status.String())
	// Debian resolves a machine's own name to loopback.
	writeFile(s.t, filepath.Join(m.root, "etc/hosts"),
		strings.Replace(readFile(s.t, s.network.etcHosts), ns.address+" ", "127.0.1.1 ", 1))
	s.t.Cleanup(func() {
		if s.powerOff(m); s.t.Failed() {
			log, _ := os.ReadFile(filepath.Join(m.root, "var/log/tierq.service.log"))
			s.t.Logf("%s:\n%s", name, log[max(0, len(log)-4<<10):])
		}
	})
	return m
}

// replace puts an empty machine at a name.
func (s *site) replace(name string) {
	if lost := s.machines[name]; lost != nil {
		s.powerOff(lost)
	}
	m := s.newMachine(name, s.spaces[name])
	require.NoError(s.t, os.Remove(filepath.Join(m.root, "tmp/tierq.deb")))
	m.run("install", "-d", "-m", "700", "/var/lib/tierq/lost+found") // as on a disk of its own
	s.machines[name] = m
	writeFile(s.t, filepath.Join(s.admin.root, "etc/machines", name), m.ns.name+" "+m.root+"\n")
}

// pid returns the process of a machine's service, or 0.
func (s *site) pid(m *container) int {
	text, _ := os.ReadFile(filepath.Join(m.root, "run/tierq.service.pid"))
	pid, _ := strconv.Atoi(strings.TrimSpace(string(text)))
	return pid
}

func (s *site) powerOff(m *container) {
	if pid := s.pid(m); pid != 0 {
		_ = syscall.Kill(pid, syscall.SIGKILL)
		_, _ = syscall.Wait4(pid, nil, 0, nil) // This process is the first of its namespace, so it has the orphans.
		require.NoError(s.t, os.Remove(filepath.Join(m.root, "run/tierq.service.pid")))
	}
}

// shell returns the command that runs lines in the operator's shell, with the variables of earlier calls of typed.
func shell(lines string) []string {
	return []string{"bash", "-ec", "exec 2>&1; [ ! -f /run/variables ] || . /run/variables\n" + lines}
}

// typed runs lines on the admin machine, and returns what they print.
func (s *site) typed(lines string) string {
	s.t.Helper()
	return s.admin.run(shell(lines + "\nexport -p >/run/variables.new; mv /run/variables.new /run/variables")...)
}

// refused runs lines that must fail, and returns what they print.
func (s *site) refused(lines string) string {
	s.t.Helper()
	out, err := s.admin.try("", shell(lines)...)
	require.Error(s.t, err, out)
	return out
}
