//go:build linux && deploy

package deploy

import (
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
)

// newDebian returns a machine with this machine's /usr and /etc, whose changes go to memory, and with no package yet.
func newDebian(t *testing.T) *container {
	root, layers := t.TempDir(), t.TempDir()
	mount(t, "tmpfs", layers, "tmpfs", 0, "")
	for _, name := range []string{"usr", "etc", "bin", "sbin", "lib", "lib64"} {
		if target, err := os.Readlink("/" + name); err == nil {
			require.NoError(t, os.Symlink(target, filepath.Join(root, name)))
		} else if _, err := os.Stat("/" + name); err == nil {
			upper, work := filepath.Join(layers, name), filepath.Join(layers, name+".work")
			run(t, "mkdir", upper, work)
			options := fmt.Sprintf("lowerdir=/%s,upperdir=%s,workdir=%s", name, upper, work)
			mount(t, "overlay", filepath.Join(root, name), "overlay", 0, options)
		}
	}
	mount(t, "proc", filepath.Join(root, "proc"), "proc", 0, "")
	mount(t, "tmpfs", filepath.Join(root, "dev"), "tmpfs", 0, "")
	run(t, "mknod", "-m", "666", filepath.Join(root, "dev/null"), "c", "1", "3")
	for _, dir := range []string{"tmp", "run", "var/log", "var/lib/dpkg/updates", "var/lib/dpkg/info"} {
		require.NoError(t, os.MkdirAll(filepath.Join(root, dir), 0o755))
	}
	writeFile(t, filepath.Join(root, "var/lib/dpkg/status"), "")
	run(t, "cp", debianPackage(t), filepath.Join(root, "tmp/tierq.deb"))
	env := []string{"PATH=/usr/sbin:/usr/bin:/sbin:/bin"}
	return &container{t: t, ns: newNetwork(t).join(), hostname: "debian", root: root, dir: "/", env: env}
}

func debianPackage(t *testing.T) string {
	return filepath.Join(dist, fmt.Sprintf("tierq_%s_%s.deb", releaseVersion(t), runtime.GOARCH))
}

// install also keeps the man pages, which the dpkg of a slim system leaves out. adduser is there, but not on record.
func install(machine *container) string {
	return machine.run("dpkg", "--force-depends", "--path-include=/usr/share/*", "--install", "/tmp/tierq.deb")
}

// unit is the settings of a systemd unit.
type unit map[string][]string

func readUnit(t *testing.T, root, path string) unit {
	u := unit{}
	for line := range strings.Lines(readFile(t, root, path)) {
		if key, value, ok := strings.Cut(strings.TrimSpace(line), "="); ok && !strings.HasPrefix(key, "#") {
			u[key] = append(u[key], value)
		}
	}
	return u
}

// user returns the machine as the unit's user has it.
func (u unit) user(machine *container) *container {
	c := *machine
	_, err := fmt.Sscan(c.run("id", "-u", u["User"][0])+c.run("id", "-g", u["User"][0]), &c.uid, &c.gid)
	require.NoError(c.t, err)
	require.NotZero(c.t, c.uid)
	return &c
}

// start runs the unit's command with its user, directory and environment, but without its sandbox.
func (u unit) start(machine *container) *process {
	c := u.user(machine)
	c.dir, c.env = u["WorkingDirectory"][0], slices.Concat(c.env, u["Environment"])
	for key, values := range readUnit(c.t, c.root, strings.TrimPrefix(u["EnvironmentFile"][0], "-")) {
		c.env = append(c.env, key+"="+values[0])
	}
	variables := map[string]string{}
	for _, e := range c.env {
		key, value, _ := strings.Cut(e, "=")
		variables[key] = value
	}
	command := os.Expand(u["ExecStart"][0], func(key string) string { return variables[key] })
	return c.start(strings.Fields("prlimit --core=" + u["LimitCORE"][0] + " " + command)...)
}

func (u unit) restartsAfter(exitCode int) bool {
	final := strings.Fields(u["RestartPreventExitStatus"][0])
	return u["Restart"][0] == "always" && !slices.Contains(final, strconv.Itoa(exitCode))
}

const unitPath = "/lib/systemd/system/tierq.service"

func TestDebianPackage(t *testing.T) {
	t.Parallel()
	machine := newDebian(t)
	require.Contains(t, install(machine), "systemctl enable --now tierq")
	require.Contains(t, machine.run("tierq", "--version"), "v"+releaseVersion(t))
	require.Equal(t, "tierq 700\n", machine.run("stat", "-c", "%U %a", "/var/lib/tierq"))
	require.Empty(t, machine.run("sh", "-c", "systemd-analyze verify --man=no "+unitPath+" 2>&1"))
	require.Contains(t, machine.run("zcat", "/usr/share/man/man1/tierq-queue-create.1.gz"), "--partitions")
	require.Contains(t, machine.run("bash", "-c", ". /usr/share/bash-completion/completions/tierq; complete"), "tierq")

	service := readUnit(t, machine.root, unitPath)
	server := service.start(machine)
	machine.send("hello")
	require.Equal(t, "hello\n", machine.run("tierq", "receive", "orders", "--ack", "--wait", "20s"))
	machine.send("kept")
	require.Zero(t, server.stop(syscall.SIGTERM))

	config := filepath.Join(machine.root, "etc/tierq/host.yaml")
	edited := readFile(t, config) + "log: warn\n"
	writeFile(t, config, edited)
	require.Contains(t, install(machine), "one host at a time")
	require.Equal(t, edited, readFile(t, config), "an upgrade keeps the operator's file")

	machine.run("dpkg", "--purge", "tierq")
	require.NoFileExists(t, config)
	install(machine)
	service.start(machine)
	machine.awaitSuccess("tierq", "leader", "get", "orders")
	require.Equal(t, "kept\n", machine.run("tierq", "receive", "orders", "--ack", "--wait", "20s"))
}

// TestUnitRestarts checks which ends of a host make systemd start it again.
func TestUnitRestarts(t *testing.T) {
	t.Parallel()
	machine := newDebian(t)
	install(machine)
	service := readUnit(t, machine.root, unitPath)

	server := service.start(machine)
	machine.send("hello")
	service.user(machine).run("prlimit", "--fsize=0", "--pid", strconv.Itoa(server.PID()))
	_, err := machine.try("", "tierq", "send", "orders", "unwritten", "--timeout", "2s")
	require.Error(t, err)
	require.True(t, service.restartsAfter(server.wait()), "the log cannot be written")
	require.Contains(t, server.log.String(), "panic")

	writeFile(t, filepath.Join(machine.root, "etc/tierq/host.yaml"), "singel: true\n")
	require.False(t, service.restartsAfter(service.start(machine).wait()), "the configuration is wrong")
	require.False(t, service.restartsAfter(4), "the fleet refuses the host")
}

func TestUnitRunsAWitness(t *testing.T) {
	t.Parallel()
	machine := newDebian(t)
	install(machine)
	machine.run("sed", "-i", "s/^#TIERQ_COMMAND/TIERQ_COMMAND/", "/etc/default/tierq")
	writeFile(t, filepath.Join(machine.root, "etc/tierq/host.yaml"), `
host: 3
data: /var/lib/tierq
hosts:
  - {id: 1, role: full, raft: 127.0.0.1:7189, peer: 127.0.0.1:7190, api: 127.0.0.1:7188}
  - {id: 2, role: full, raft: 127.0.0.1:7289, peer: 127.0.0.1:7290, api: 127.0.0.1:7288}
  - {id: 3, role: witness, raft: 127.0.0.1:7389, peer: 127.0.0.1:7390}
`)
	witness := readUnit(t, machine.root, unitPath).start(machine)
	machine.awaitSuccess("bash", "-c", ": </dev/tcp/127.0.0.1/7390")
	require.Zero(t, witness.stop(syscall.SIGTERM))
	require.Contains(t, witness.log.String(), `"role":"witness"`)
}
