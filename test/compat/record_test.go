//go:build record

package compat

import (
	"archive/zip"
	"bytes"
	"encoding/json"
	"flag"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/host/freeport"
	"github.com/tierq/tierq/node"
)

var (
	releaseFlag = flag.String("release", "", "the release's binary")
	commitFlag  = flag.String("commit", "", "the release's name in testdata")
)

// tokenCommand matches a command that a restore prints on a line of its own.
var tokenCommand = regexp.MustCompile("(?m)tierq token create [^`\n]*$")

// TestRecord writes the records of a release anew. The expected answers are those of the release on its own data.
func TestRecord(t *testing.T) {
	require.Contains(t, releases(t), release(*commitFlag), "run `make compat-record`")
	p := program{path: *releaseFlag, release: release(*commitFlag)}
	p.writeLines(t, "commands.txt", p.commands(t))
	require.NoError(t, os.RemoveAll(p.release.path("files")))
	if p.release == releases(t)[0] {
		p.recordFleet(t, false)
		return
	}
	require.NoError(t, os.Mkdir(p.release.path("files"), 0o755))
	if p.release.since(t, fourth) {
		project := newProject(t, filepath.Join(filepath.Dir(p.path), "queue/sdk"), p.release)
		for _, l := range languages {
			p.writeLines(t, l.name+".txt", project.output(t, l, "names"))
		}
	}
	p.recordFleet(t, true)

	single := t.TempDir()
	stop := p.serve(t, singleOf(single, recordedAddr(t)))
	p.play(t, "single.txt")
	stop(syscall.SIGKILL)
	p.pack(t, single, "single.zip")
	stop = p.serve(t, singleOf(single, recordedAddr(t)))
	p.recordAnswers(t, "single.answers.txt", "single.questions.txt")
	stop(syscall.SIGKILL)

	p.serve(t, fleetOf(t.TempDir(), recordedAddr(t), nil))
	p.recordAnswers(t, "definitions.answers.txt", "definitions.questions.txt")
}

// recordFleet records a fleet's directories and backups. sinceSecond adds an export, and a backup on a base.
// From the fourth release on, `backup run` makes that backup.
func (p program) recordFleet(t *testing.T, sinceSecond bool) {
	data, backup, base, based := t.TempDir(), t.TempDir(), t.TempDir(), t.TempDir()
	runs, withRuns := t.TempDir(), p.release.since(t, fourth)
	auth := p.demandTokens(t)
	stop := p.serve(t, p.release.cooling(t, fleetOf(data, recordedAddr(t), auth), 5*time.Second))
	p.play(t, "flushed.txt")
	if withRuns {
		p.runBackup(t, runs)
	} else {
		p.run(t, "snapshot", "save", "--all", base)
	}
	stop(syscall.SIGTERM)
	stop = p.serve(t, p.release.cooling(t, fleetOf(data, recordedAddr(t), auth), time.Hour))
	tables := storeTables(t, data)
	p.play(t, "unflushed.txt")
	p.run(t, "snapshot", "save", "--all", backup)
	if withRuns {
		p.runBackup(t, runs)
		p.pack(t, runs, "runs.zip")
	} else if sinceSecond {
		p.run(t, "snapshot", "save", "--all", "--base", base, based)
		p.pack(t, based, "based.zip")
	}
	if sinceSecond {
		export := p.run(t, "export", "--json=false")
		require.NoError(t, os.WriteFile(p.release.path("files/export.yaml"), []byte(export), 0o644))
	}
	stop(syscall.SIGKILL)
	require.Equal(t, tables, storeTables(t, data), "a store has flushed what should be in the log alone: record again")
	p.pack(t, data, "data.zip")
	p.pack(t, backup, "backup.zip")

	stop = p.serve(t, p.release.cooling(t, fleetOf(data, recordedAddr(t), auth), time.Hour))
	p.recordAnswers(t, "data.answers.txt", "data.questions.txt", "questions.txt")
	stop(syscall.SIGKILL)
	p.token = ""
	stop = p.serve(t, fleetOf(t.TempDir(), recordedAddr(t), nil))
	_, notes := p.runWithNotes(t, "snapshot", "restore", backup)
	if withRuns {
		p.writeLines(t, "tokens.txt", tokenCommand.FindAllString(notes, -1))
	}
	p.restored = true
	p.recordAnswers(t, "backup.answers.txt", "questions.txt")
	stop(syscall.SIGKILL)
}

// recordedAddr makes addresses on a loopback IP that no other test uses, because hosts that open the record call the
// addresses in the recorded catalog until they learn the new ones.
func recordedAddr(t *testing.T) func() string {
	return func() string { return strings.Replace(freeport.For(t), "127.0.0.1", "127.71.88.1", 1) }
}

// serve starts hosts of the release, and sends the following commands there.
func (p *program) serve(t *testing.T, configs []node.Config) (stop func(os.Signal)) {
	hosts := configs[0].Hosts
	p.addr = hosts[0].API
	var running []*exec.Cmd
	stop = func(s os.Signal) {
		for _, cmd := range running {
			_ = cmd.Process.Signal(s)
		}
		for _, cmd := range running {
			_ = cmd.Wait()
		}
		running = nil
	}
	t.Cleanup(func() { stop(syscall.SIGKILL) })
	for i, c := range configs {
		verb := []string{"serve", "serve", "witness"}[i]
		config := fmt.Appendf(nil, "host: %d\ndata: %s\nadmin: \"off\"\nlog: warn\n", c.Host, c.Data)
		if c.Single {
			config = append(config, "single: true\n"...)
		}
		if c.Cold.Above != 0 {
			config = fmt.Appendf(config, "cold: {above: %d, after: %v}\n", c.Cold.Above, c.Cold.After)
		}
		if c.Auth != nil {
			config = fmt.Appendf(config, "auth: {required: true, operator_token_file: %s}\n", c.Auth.OperatorTokenFile)
		}
		config = append(config, "hosts:\n"...)
		for _, h := range hosts {
			config = fmt.Appendf(config, "- {id: %d, role: %s, domain: %s, raft: %q, peer: %q, api: %q}\n",
				h.ID, h.Role, h.Domain, h.Raft, h.Peer, h.API)
		}
		path := filepath.Join(t.TempDir(), "host.yaml")
		require.NoError(t, os.WriteFile(path, config, 0o600))
		cmd := exec.Command(p.path, verb, "--config", path)
		cmd.Stderr = t.Output()
		require.NoError(t, cmd.Start())
		running = append(running, cmd)
	}
	require.Eventually(t, func() bool {
		status := exec.Command(p.path, "status", "--json", "--addr", p.addr)
		status.Env = []string{"TIERQ_TOKEN=" + p.token}
		out, _ := status.Output()
		return bytes.Count(out, []byte(`"alive":true`)) == len(hosts) &&
			!slices.ContainsFunc(hosts, func(h node.HostConfig) bool { return !bytes.Contains(out, []byte(h.API)) })
	}, time.Minute, 100*time.Millisecond, "the fleet forms")
	return stop
}

// script returns the lines of the named scripts, each from the first release up to the recorded one.
func (p program) script(t *testing.T, names ...string) (all []string) {
	until := releases(t)[:slices.Index(releases(t), p.release)+1]
	for _, name := range names {
		for _, r := range until {
			if _, err := os.Stat(r.path(name)); err == nil {
				all = append(all, lines(t, r.path(name))...)
			}
		}
	}
	require.NotEmpty(t, all, "%v", names)
	return all
}

// play runs a script. RECEIPT stands for the receipt of the first message of the last receive.
func (p program) play(t *testing.T, name string) {
	var receipt string
	for _, line := range p.script(t, name) {
		if line = strings.ReplaceAll(line, "RECEIPT", receipt); !strings.HasPrefix(line, "receive") {
			p.ask(t, line)
			continue
		}
		rows := decode(t, p.run(t, strings.Fields(line)...))
		require.NotEmpty(t, rows, line)
		receipt = rows[0].(map[string]any)["receipt"].(string)
	}
}

func (p program) recordAnswers(t *testing.T, name string, scripts ...string) {
	var all []string
	for _, command := range p.script(t, scripts...) {
		all = append(all, "$ "+command)
		for _, row := range p.ask(t, command) {
			text, err := json.Marshal(row)
			require.NoError(t, err)
			all = append(all, string(text))
		}
	}
	p.writeLines(t, name, all)
}

func storeTables(t *testing.T, data string) []string {
	tables, err := fs.Glob(os.DirFS(data), "host-*/state/*.sst")
	require.NoError(t, err)
	require.NotEmpty(t, tables)
	return tables
}

// pack leaves out the hosts' reserves, which are large, and which a start makes again.
func (p program) pack(t *testing.T, dir, name string) {
	reserves, err := filepath.Glob(filepath.Join(dir, "host-*", "reserve"))
	require.NoError(t, err)
	for _, reserve := range reserves {
		require.NoError(t, os.Remove(reserve))
	}
	if target, err := os.Readlink(filepath.Join(dir, "latest")); err == nil {
		require.NoError(t, os.Remove(filepath.Join(dir, "latest")))
		require.NoError(t, os.WriteFile(filepath.Join(dir, packedLatest), []byte(target), 0o600))
	}
	var out bytes.Buffer
	archive := zip.NewWriter(&out)
	require.NoError(t, archive.SetComment(time.Now().UTC().Format(time.RFC3339)))
	require.NoError(t, archive.AddFS(os.DirFS(dir)))
	require.NoError(t, archive.Close())
	require.NoError(t, os.WriteFile(p.release.path(name), out.Bytes(), 0o644))
}

func (p program) writeLines(t *testing.T, name string, all []string) {
	text := "# Generated by `make compat-record`; DO NOT EDIT.\n" + strings.Join(all, "\n") + "\n"
	require.NoError(t, os.WriteFile(p.release.path(name), []byte(text), 0o644))
}
