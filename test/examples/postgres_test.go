//go:build linux && examples

package examples

import (
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"os/user"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/host/freeport"
	"github.com/tierq/tierq/test/internal/rig"
)

// database is one database of a Postgres server, which the test reaches through psql.
type database struct {
	t          *testing.T
	addr, name string
}

// startPostgres starts a server that ends with the test, and returns its database postgres.
func startPostgres(t *testing.T) database {
	dir, err := os.MkdirTemp("", "tierq-postgres-") // The user nobody cannot enter t.TempDir.
	require.NoError(t, err)
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	owner := ownerOfPostgres(t, dir)
	command := func(name string, args ...string) *exec.Cmd {
		cmd := exec.Command(name, args...)
		cmd.Dir, cmd.SysProcAttr = dir, &syscall.SysProcAttr{Credential: owner}
		return cmd
	}
	out, err := command("initdb", "--no-sync", "--no-locale", "--encoding=UTF8", "--auth=trust", "--username=test",
		"data").CombinedOutput()
	require.NoError(t, err, "%s", out)

	db := database{t, freeport.For(t), "postgres"}
	host, port, _ := net.SplitHostPort(db.addr)
	server, err := rig.Start(command("postgres", "-D", "data", "-F", "-h", host, "-p", port, "-k", ""))
	require.NoError(t, err)
	t.Cleanup(func() {
		_ = server.Signal(syscall.SIGQUIT) // The server ends its children, which SIGKILL would leave.
		server.Wait()
	})
	rig.Eventually(t, exampleWithin, "Postgres answers", func() error { return db.psql("-c", "SELECT").Run() })
	return db
}

// ownerOfPostgres gives dir to the user nobody if the test runs as root, which Postgres refuses.
func ownerOfPostgres(t *testing.T, dir string) *syscall.Credential {
	if os.Geteuid() != 0 {
		return nil
	}
	nobody, err := user.Lookup("nobody")
	require.NoError(t, err)
	uid, _ := strconv.Atoi(nobody.Uid)
	gid, _ := strconv.Atoi(nobody.Gid)
	require.NoError(t, os.Chown(dir, uid, gid))
	return &syscall.Credential{Uid: uint32(uid), Gid: uint32(gid)}
}

func (db database) url() string { return fmt.Sprintf("postgresql://test@%s/%s", db.addr, db.name) }

func (db database) psql(args ...string) *exec.Cmd {
	options := []string{"--no-psqlrc", "--quiet", "--tuples-only", "--no-align", "--set=ON_ERROR_STOP=1", db.url()}
	return exec.Command("psql", append(options, args...)...)
}

// query returns the rows, with | between their columns.
func (db database) query(sql string) []string {
	db.t.Helper()
	out, err := db.psql("-c", sql).CombinedOutput()
	require.NoError(db.t, err, "%s", out)
	return strings.Fields(string(out))
}

func (db database) create(name string) database {
	db.query("CREATE DATABASE " + name)
	return database{db.t, db.addr, name}
}

// lock keeps all other sessions from a table, until unlock is called or the lock's own connection is cut.
func (db database) lock(table string) (unlock func()) {
	var out transcript
	cmd := db.psql()
	in, err := cmd.StdinPipe()
	require.NoError(db.t, err)
	cmd.Stdout = out.writer()
	session, err := rig.Start(cmd)
	require.NoError(db.t, err)
	db.t.Cleanup(session.Kill)
	_, err = io.WriteString(in, "BEGIN; LOCK TABLE "+table+"; SELECT 'locked';\n")
	require.NoError(db.t, err)
	out.await(db.t, "locked", 1)
	return session.Kill
}

// awaitBlocked waits until n sessions wait for a lock.
func (db database) awaitBlocked(n int) {
	db.t.Helper()
	rig.Eventually(db.t, exampleWithin, fmt.Sprint(n, " jobs of ", db.name, " are running"), rig.Sparingly(func() error {
		rows := db.query("SELECT pid FROM pg_stat_activity WHERE datname = current_database() " +
			"AND wait_event_type = 'Lock'")
		if len(rows) < n {
			return fmt.Errorf("%d are", len(rows))
		}
		return nil
	}))
}

// cutConnections ends all other sessions, as a failover does. Those that wait for a lock end first, so that none of
// them gets the lock and finishes.
func (db database) cutConnections() {
	const others = "SELECT pg_terminate_backend(pid) FROM pg_stat_activity " +
		"WHERE datname = current_database() AND pid <> pg_backend_pid()"
	db.query(others + " AND wait_event_type = 'Lock'; " + others)
}
