package main

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"go.uber.org/zap"

	"github.com/tierq/tierq/host/freeport"
	"github.com/tierq/tierq/node"
)

// tokenFleet is a real fleet that wants tokens, and an operator's command line for it.
type tokenFleet struct {
	t               *testing.T
	hosts           *node.Dev
	dir, api, admin string
}

func openTokenFleet(t *testing.T) *tokenFleet { return openTokenFleetWith(t, node.ColdConfig{}) }

func openTokenFleetWith(t *testing.T, cold node.ColdConfig, more ...node.Role) *tokenFleet {
	return openTokenFleetAs(t, func(c *node.Config) { c.Cold = cold }, more...)
}

func openTokenFleetAs(t *testing.T, configure func(*node.Config), more ...node.Role) *tokenFleet {
	if testing.Short() {
		t.Skip("-short opens no fleet")
	}
	free := func() string { return freeport.For(t) }
	f := &tokenFleet{t: t, hosts: &node.Dev{}, dir: t.TempDir(), api: free(), admin: free()}
	t.Cleanup(func() { require.NoError(t, f.hosts.Close()) })
	auth := &node.AuthConfig{Required: true, OperatorTokenFile: f.path("operator")}
	require.NoError(t, os.WriteFile(auth.OperatorTokenFile, []byte(node.NewOperatorToken()), 0o600))
	hosts := []node.HostConfig{
		{ID: 1, Raft: free(), Peer: free(), API: f.api},
		{ID: 2, Raft: free(), Peer: free(), API: free()},
		{ID: 3, Raft: free(), Peer: free(), Role: node.RoleWitness},
	}
	for _, role := range more {
		id := uint64(len(hosts) + 1)
		hosts = append(hosts, node.HostConfig{ID: id, Role: role, Raft: free(), Peer: free(), API: free()})
	}
	for i, h := range hosts {
		c := node.Config{Host: h.ID, Hosts: hosts, Admin: "off", Auth: auth}
		configure(&c)
		if i == 0 {
			c.Admin = f.admin
		}
		c.Data = f.path(fmt.Sprint("host-", c.Host))
		n, err := node.Open(c, node.Listeners{}, zap.NewNop())
		require.NoError(t, err)
		f.hosts.Nodes = append(f.hosts.Nodes, n)
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	for _, n := range f.hosts.Nodes {
		require.NoError(t, n.AwaitReady(ctx))
	}
	return f
}

func (f *tokenFleet) path(name string) string { return filepath.Join(f.dir, name) }

// in returns the fleet for a subtest.
func (f tokenFleet) in(t *testing.T) *tokenFleet {
	f.t = t
	return &f
}

// run runs the words of line, followed by args.
func (f *tokenFleet) run(line string, args ...string) (stdout, stderr string, exit int) {
	all := append([]string{"--addr", f.api, "--token-file", f.path("operator")},
		strings.Fields(line)...)
	var out, errs bytes.Buffer
	exit = run(f.t.Context(), append(all, args...), strings.NewReader(""), &out, &errs)
	return out.String(), errs.String(), exit
}

func (f *tokenFleet) ok(line string, args ...string) (stdout, stderr string) {
	f.t.Helper()
	stdout, stderr, exit := f.run(line, args...)
	require.Equal(f.t, exitOK, exit, "%s %v: %s%s", line, args, stdout, stderr)
	return stdout, stderr
}

func (f *tokenFleet) refused(line string, args ...string) (stderr string) {
	f.t.Helper()
	_, stderr, exit := f.run(line, args...)
	require.Equal(f.t, exitRefused, exit, "%s %v: %s", line, args, stderr)
	return stderr
}

// rows returns some columns of a command's table, joined by blanks.
func (f *tokenFleet) rows(columns, line string, args ...string) []string {
	f.t.Helper()
	out, _ := f.ok("--json "+line, args...)
	var table []map[string]any
	require.NoError(f.t, json.Unmarshal([]byte(out), &table))
	var rows []string
	for _, row := range table {
		var cells []string
		for column := range strings.FieldsSeq(columns) {
			require.Contains(f.t, row, column)
			cells = append(cells, fmt.Sprint(row[column]))
		}
		rows = append(rows, strings.Join(cells, " "))
	}
	return rows
}

// await repeats a command until its output matches.
func (f *tokenFleet) await(pattern, line string, args ...string) {
	f.t.Helper()
	require.EventuallyWithT(f.t, func(t *assert.CollectT) {
		out, errs, _ := f.run(line, args...)
		assert.Regexp(t, pattern, out+errs)
	}, time.Minute, 20*time.Millisecond)
}

// token makes a token, waits until both full hosts take it, and returns its file.
func (f *tokenFleet) token(tenant, role string) string {
	file := f.path(tenant + "-" + role)
	out, _ := f.ok("token create", tenant, "--role", role, "--file", file)
	require.Contains(f.t, out, "in "+file)
	requirePrivateFile(f.t, file)
	for _, n := range f.hosts.Nodes[:2] {
		f.await("FLEET", "status --token-file", file, "--addr", n.APIAddr().String())
	}
	return file
}

// reject makes a dead letter of the next message of group g.
func (f *tokenFleet) reject(tenant, queue string) {
	out, _ := f.ok("receive --group g --wait 20s --output json", queue, "--tenant", tenant)
	var m struct{ Receipt string }
	require.NoError(f.t, json.Unmarshal([]byte(out), &m))
	f.ok("settle reject --group g --tenant", tenant, "--", queue, m.Receipt)
}
