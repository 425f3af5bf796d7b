//go:build linux && deploy

package deploy

import (
	"fmt"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestDiskWithoutInodes(t *testing.T) {
	t.Parallel()
	machine := newDebian(t)
	install(machine)
	mount(t, "tmpfs", filepath.Join(machine.root, "var/lib/tierq"), "tmpfs", 0, "nr_inodes=2000,mode=700")
	machine.run("chown", "tierq", "/var/lib/tierq")
	machine.run("mkdir", "/var/lib/tierq/filler")
	leave := func(free int) {
		machine.run("sh", "-c", fmt.Sprintf("cd /var/lib/tierq/filler; rm -f *; "+
			"seq $(($(stat -f -c %%d .) - %d)) | xargs touch", free))
	}
	service := readUnit(t, machine.root, unitPath)
	server := service.start(machine)
	machine.send("before")

	// A queue with more partitions than inodes must not end the host, nor take the inodes that the log needs.
	leave(110)
	_, _ = machine.try("", "tierq", "queue", "create", "wide", "--partitions", "64", "--timeout", "3s")
	machine.awaitSuccess("sh", "-c", "tierq doctor orders | grep 'inodes.*starts no new replica'")
	_, err := machine.try("", "tierq", "queue", "create", "more")
	require.ErrorContains(t, err, "too few free inodes")
	machine.send("during")
	machine.run("sh", "-c", "rm /var/lib/tierq/filler/*")
	machine.awaitSuccess("tierq", "send", "wide", "--partition", "63", "after")

	require.Zero(t, server.stop(syscall.SIGTERM))
	leave(0)
	server = service.start(machine)
	require.Equal(t, 1, server.wait())
	require.Contains(t, server.log.String(), "only 0 of 2000 inodes free")
}
