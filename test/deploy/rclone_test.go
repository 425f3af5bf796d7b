//go:build linux && deploy

package deploy

import (
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
)

// backupBlock returns the block of the backup guide that contains a text.
func backupBlock(t *testing.T, text string) string {
	for i, part := range strings.Split(readFile(t, repository, "docs/operate/backup.md"), "```") {
		if _, block, _ := strings.Cut(part, "\n"); i%2 == 1 && strings.Contains(block, text) {
			return block
		}
	}
	require.FailNow(t, "the guide has no block with "+text)
	return ""
}

// createBackupToken runs the guide's first commands, up to those that need systemd.
func createBackupToken(machine *container) {
	commands, _, _ := strings.Cut(backupBlock(machine.t, "--role backup"), "systemctl")
	machine.run("sh", "-ec", commands)
}

// TestRcloneRecipe follows the backup guide from the timer's copy to a restore after the loss of the machine's data.
func TestRcloneRecipe(t *testing.T) {
	t.Parallel()
	machine := newDebian(t)
	install(machine)
	rclone, err := exec.LookPath("rclone")
	require.NoError(t, err, "install docs/deploy/environment.yml")
	run(t, "cp", "-L", rclone, filepath.Join(machine.root, "usr/bin/rclone"))
	machine.run("install", "-d", "-o", "tierq", "/offsite")
	writeFile(t, filepath.Join(machine.root, "etc/tierq/rclone.conf"), "[offsite]\ntype = alias\nremote = /offsite\n")
	const dropIn = "/etc/systemd/system/tierq-backup.service.d/override.conf"
	writeFile(t, filepath.Join(machine.root, dropIn), backupBlock(t, "ExecStartPost"))
	require.Empty(t, machine.run("sh", "-c", "systemd-analyze verify --man=no "+backupUnitPath+" 2>&1"))
	service, job := readUnit(t, machine.root, unitPath), readUnit(t, machine.root, backupUnitPath)
	for key, values := range readUnit(t, machine.root, dropIn) {
		job[key] = append(job[key], values...)
	}

	server := service.start(machine)
	large := strings.Repeat("x", 20_000)
	machine.send(large)
	createBackupToken(machine)
	machine.run("sed", "-i", "s/KEEP=7/KEEP=2/", "/etc/default/tierq-backup")
	const unfinished = backupDir + "/2027-01-02T030405Z-ffffffff-000001.tmp"
	machine.run("sh", "-ec", "mkdir "+unfinished+"; echo part >"+unfinished+"/q.0.stream")
	for _, body := range []string{"one", "two", "three"} {
		machine.send(body)
		job.runOnce(machine)
	}
	require.NotEmpty(t, machine.run("find", backupDir, "-type", "f", "-links", "+1"), "the backups share files")
	names := strings.Fields(machine.run("ls", "-A", "/offsite/tierq"))
	require.Len(t, names, 3, "also the pruned backup, and neither the link, the lock nor an unfinished backup")
	require.Equal(t, names[2]+"\n", machine.run("readlink", backupDir+"/latest"))
	for _, name := range names {
		machine.run("tierq", "snapshot", "verify", "/offsite/tierq/"+name)
	}

	require.Zero(t, server.stop(syscall.SIGTERM))
	machine.run("find", "/var/lib/tierq", backupDir, "-mindepth", "1", "-delete")
	service.start(machine)
	machine.awaitSuccess("tierq", "tenant", "list")
	remote := machine.run("find", "/offsite", "-ls")
	job.runOnce(machine)
	require.Equal(t, remote, machine.run("find", "/offsite", "-ls"), "the timer of the empty fleet changes nothing")

	out := machine.run("sh", "-ec", "exec 2>&1; cd /tmp; NAME="+names[2]+"\n"+backupBlock(t, "rclone lsf"))
	require.Contains(t, out, "tierq token create default --role backup --name backup\n")
	for _, body := range []string{large, "one", "two", "three"} {
		require.Equal(t, body+"\n", machine.run("tierq", "receive", "orders", "--ack", "--wait", "20s"))
	}
}
