//go:build linux && deploy

package deploy

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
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
	for line := range strings.Lines(strings.ReplaceAll(readFile(t, root, path), "\\\n", " ")) {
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

// command returns a command line of the unit, and the machine with the unit's user, directory and environment, but
// without its sandbox.
func (u unit) command(machine *container, line string) (*container, []string) {
	c := u.user(machine)
	variables := map[string]string{}
	for _, e := range slices.Concat(c.env, u["Environment"]) {
		key, value, _ := strings.Cut(e, "=")
		variables[key] = value
	}
	for _, file := range u["EnvironmentFile"] {
		file, optional := strings.CutPrefix(file, "-")
		if _, err := os.Stat(filepath.Join(c.root, file)); err != nil && optional {
			continue
		}
		for key, values := range readUnit(c.t, c.root, file) {
			variables[key] = values[len(values)-1]
		}
	}
	c.dir, c.env = u["WorkingDirectory"][0], nil
	for key, value := range variables {
		c.env = append(c.env, key+"="+value)
	}
	line = os.Expand(line, func(key string) string { return variables[key] })
	return c, strings.Fields("prlimit --core=" + u["LimitCORE"][0] + " " + line)
}

// start starts the unit's command.
func (u unit) start(machine *container) *process {
	c, argv := u.command(machine, u["ExecStart"][0])
	return c.start(argv...)
}

// runOnce runs the commands of a oneshot unit to their end.
func (u unit) runOnce(machine *container) {
	for _, line := range slices.Concat(u["ExecStart"], u["ExecStartPost"]) {
		c, argv := u.command(machine, line)
		c.run(argv...)
	}
}

func (u unit) restartsAfter(exitCode int) bool {
	final := strings.Fields(u["RestartPreventExitStatus"][0])
	return u["Restart"][0] == "always" && !slices.Contains(final, strconv.Itoa(exitCode))
}

const (
	unitPath       = "/lib/systemd/system/tierq.service"
	backupUnitPath = "/lib/systemd/system/tierq-backup.service"
	timerPath      = "/lib/systemd/system/tierq-backup.timer"
	retryTimerPath = "/lib/systemd/system/tierq-backup-retry.timer"
	backupDir      = "/var/backups/tierq"
)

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

	machine.run("sh", "-c", "cd /etc/tierq; touch operator.token backup.token host.key rclone.conf")
	require.Contains(t, machine.run("dpkg", "--purge", "tierq"), "away:\n/etc/tierq/host.key\n/etc/tierq/rclone.conf\n")
	require.Equal(t, "host.key\nrclone.conf\n", machine.run("ls", "/etc/tierq"), "the key stays with the data")
	install(machine)
	server = service.start(machine)
	machine.awaitSuccess("tierq", "leader", "get", "orders")
	require.Equal(t, "kept\n", machine.run("tierq", "receive", "orders", "--ack", "--wait", "20s"))

	require.Zero(t, server.stop(syscall.SIGTERM))
	machine.run("rm", "-r", "/var/lib/tierq")
	machine.run("dpkg", "--purge", "tierq")
	require.Equal(t, "rclone.conf\n", machine.run("ls", "/etc/tierq"))
}

// TestUnitRestarts checks which ends of a host make systemd start it again.
func TestUnitRestarts(t *testing.T) {
	t.Parallel()
	machine := newDebian(t)
	install(machine)
	service := readUnit(t, machine.root, unitPath)
	require.Equal(t, []string{"notify"}, service["Type"])
	require.Equal(t, []string{"infinity"}, service["TimeoutStartSec"], "a host that waits for others is not killed")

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

func TestBackupTimer(t *testing.T) {
	t.Parallel()
	machine := newDebian(t)
	install(machine)
	require.Equal(t, "tierq 700\n", machine.run("stat", "-c", "%U %a", backupDir))
	require.Empty(t, machine.run("sh", "-c", "systemd-analyze verify --man=no "+backupUnitPath+" "+timerPath+" "+
		retryTimerPath+" 2>&1"))
	require.Empty(t, machine.run("find", "/etc/systemd", "-name", "tierq*"), "the package enables nothing")
	service, job := readUnit(t, machine.root, unitPath), readUnit(t, machine.root, backupUnitPath)
	for key, values := range service {
		if regexp.MustCompile(`^(Protect|Private|Restrict|SystemCall|NoNew|Capability|Lock|Memory)`).MatchString(key) {
			require.Equal(t, values, job[key], "the sandboxes differ in %s", key)
		}
	}
	require.Equal(t, []string{"-" + backupDir}, job["ReadWritePaths"])

	server := service.start(machine)
	machine.send("saved")
	createBackupToken(machine)
	machine.run("tierq", "snapshot", "run", backupDir, "--keep", "1") // A run by root must not stop the timer.
	machine.run("sed", "-i", "s/KEEP=7/KEEP=2/", "/etc/default/tierq-backup")
	for range 3 {
		job.runOnce(machine)
	}
	own := machine.run("find", backupDir, "-mindepth", "1", "-type", "d", "-user", "tierq")
	require.Len(t, strings.Fields(own), 2)

	settings := filepath.Join(machine.root, "etc/tierq/client.env")
	writeFile(t, settings, "TIERQ_ADDR=127.0.0.1:1\nTIERQ_TOKEN_FILE=/missing\n")
	c, argv := job.command(machine, job["ExecStart"][0]+" --timeout 1s")
	_, err := c.try("", argv...)
	require.ErrorContains(t, err, "127.0.0.1:1", "client.env gives the address, but not the token")

	// The unit's last step starts the timer of the retry after that run, and stops it after any other.
	exit, _ := errors.AsType[*exec.ExitError](err)
	script := strings.ReplaceAll(strings.Split(job["ExecStopPost"][0], "'")[1], "$$", "$")
	for status, verb := range map[int]string{exit.ExitCode(): "restart", 0: "stop", 1: "stop", 4: "stop"} {
		require.Equal(t, "--no-block "+verb+" "+filepath.Base(retryTimerPath)+"\n",
			machine.run("sh", "-c", fmt.Sprintf(`systemctl() { echo "$@"; }; EXIT_STATUS=%d; %s`, status, script)))
	}

	require.Zero(t, server.stop(syscall.SIGTERM))
	require.Contains(t, machine.run("dpkg", "--purge", "tierq"), "backups in "+backupDir+" are kept")
	install(machine)
	machine.run("tierq", "snapshot", "verify", backupDir+"/latest")
}
