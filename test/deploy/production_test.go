//go:build linux && deploy

package deploy

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// page has the named blocks of a manual page that no step has used yet.
type page struct {
	t      *testing.T
	blocks [][]string // the whole match, the name, the text, and the output that follows
}

var namedBlock = regexp.MustCompile("(?s)\n```(?:sh|go) ?([^\n]*)\n(.*?)```(?:\n\n```\n(.*?)```)?")

// next returns the next block, which must have the name, and the output that the page shows for it.
func (p *page) next(name string) (text, output string) {
	p.t.Helper()
	require.NotEmpty(p.t, p.blocks, name)
	block := p.blocks[0]
	p.blocks = p.blocks[1:]
	require.Equal(p.t, name, block[1], "the test must follow the page")
	return block[2], block[3]
}

func (p *page) follow(s *site, name string) string {
	p.t.Helper()
	text, output := p.next(name)
	began := time.Now()
	got := s.typed(text)
	p.t.Logf("%s took %v:\n%s", name, time.Since(began).Round(100*time.Millisecond), got)
	require.Contains(p.t, got, output)
	return got
}

// TestProductionPage follows "Go to production" word for word, with each machine in a network namespace.
func TestProductionPage(t *testing.T) {
	t.Parallel()
	p := &page{t, namedBlock.FindAllStringSubmatch(readFile(t, repository, "docs/operate/production.md"), -1)}
	founders := []string{"q1.example", "q2.example", "q3.example"}
	s := newSite(t, append(founders, "q4.example")...)

	commands := strings.Split(strings.TrimSpace(p.blocks[0][2]), "\n")
	require.LessOrEqual(t, len(commands), 6, "commands up to the first message")
	require.NotRegexp(t, `[;&|]`, p.blocks[0][2], "each line is one command")
	require.Contains(t, commands[len(commands)-1], "tierq send")
	p.follow(s, "start")
	for _, name := range founders {
		require.NotContains(t, s.machines[name].run("sh", "-c", "cat /etc/tierq/*"),
			readFile(t, s.admin.root, "tmp/tierq-fleet/operator/ca.key"))
	}

	p.follow(s, "token")
	source, _ := p.next("worker.go")
	buildProgram(t, source, filepath.Join(s.admin.root, "tmp/worker"))
	line, output := p.next("worker")
	worker := s.admin.start(shell("exec >worker.log 2>&1 env " + line)...)
	awaitHandled := func(text string) {
		await(t, "the worker prints "+text, func() error {
			log, err := os.ReadFile(filepath.Join(s.admin.root, "tmp/worker.log"))
			return unless(strings.Contains(string(log), text), err, "%s", log)
		})
	}
	awaitHandled(output)

	require.Contains(t, p.follow(s, "stranger"), "tierq: NOT_AUTHENTICATED")
	s.refused("TIERQ_TOKEN_FILE=worker.token tierq queue delete orders")
	for _, record := range []string{"refused.*NOT_AUTHENTICATED", "worker.*default.*orders.*NOT_PERMITTED"} {
		s.admin.awaitSuccess(shell("tierq audit --call DeleteQueue | grep '" + record + "'")...)
	}
	refuseAnotherFleet(t, s)

	s.typed("tierq queue create kept --partitions 3; seq 100 | tierq send kept --lines")
	backup := p.blocks[0][2]
	p.follow(s, "backup")
	require.Contains(t, s.refused("TIERQ_TOKEN_FILE=/etc/tierq/backup.token tierq queue delete kept"), "NOT_PERMITTED")

	reference := &page{t, namedBlock.FindAllStringSubmatch(readFile(t, repository, "docs/reference/security.md"), -1)}
	renewals := []func(){func() { p.follow(s, "renew") }, func() { reference.follow(s, "replace-ca") }}
	for n := range renewUnderLoad(t, s, founders, renewals) {
		awaitHandled(fmt.Sprintf("handled load-%d\n", n))
	}
	changeTheWitness(t, s) // Its restart also matters because the connections are older than their certificates.
	p.follow(s, "add")
	s.admin.awaitSuccess(shell("tierq host list | grep -E '^4 +full +[a-z]+ +yes +[1-9]'")...) // It has replicas.
	awaitCleanDoctor(s)

	worker.stop(syscall.SIGKILL)
	for name := range s.machines {
		s.replace(name)
	}
	restored := p.follow(s, "restore")
	require.Regexp(t, `tierq token create default .*consume:orders`, restored)
	var bodies []string
	await(t, "the restored messages arrive", func() error {
		bodies = append(bodies, strings.Fields(s.typed("tierq receive kept --ack --max 100 --wait 5s 2>summary"))...)
		return unless(len(bodies) >= 100, nil, "%d messages", len(bodies))
	})
	require.ElementsMatch(t, strings.Fields(s.typed("seq 100")), bodies)
	s.typed(backup)
	require.Len(t, strings.Fields(s.typed("find /var/backups/tierq -mindepth 1 -maxdepth 1 -type d")), 2,
		"the lost fleet's backup stays")
	awaitCleanDoctor(s)
	require.Empty(t, p.blocks, "the test must follow the whole page")
}

// changeTheWitness deploys a new package and a new file. Neither counts before a restart, and a failed start fails.
func changeTheWitness(t *testing.T, s *site) {
	const due, ready = "restart these hosts, one at a time: q3.example\n", "The fleet is ready."
	witness := s.machines["q3.example"]
	s.typed(`dpkg-deb -R tierq.deb next; echo >>next/usr/bin/tierq; sed -i '/^Version/s/$/.1/' next/DEBIAN/control
		dpkg-deb -Znone -b next next.deb; rm -r next; echo 'log: info' >>tierq-fleet/hosts/q3.example/host.yaml`)
	require.Contains(t, s.typed("tierq-fleet/deploy --package next.deb q3.example; rm next.deb"),
		"A running host keeps its version", "the package's message")
	said := s.typed("tierq-fleet/deploy")
	for _, text := range []string{"still runs the old version", "still runs the old host.yaml", due} {
		require.Contains(t, said, text)
	}
	require.NotContains(t, said, ready)

	s.powerOff(witness)
	witness.run("rm", "/var/lib/tierq/LOCK")
	witness.run("mkdir", "/var/lib/tierq/LOCK")
	require.Contains(t, s.refused("tierq-fleet/deploy q3.example"), "the host does not start")
	witness.run("rmdir", "/var/lib/tierq/LOCK")
	witness.run("systemctl", "start", "tierq")
	require.Contains(t, s.typed("tierq-fleet/deploy"), ready)
}

func buildProgram(t *testing.T, source, to string) {
	file := filepath.Join(t.TempDir(), "main.go")
	writeFile(t, file, source)
	build := exec.Command("go", "build", "-trimpath", "-o", to, file)
	build.Dir, build.Env = repository, append(os.Environ(), "CGO_ENABLED=0")
	output(t, build)
}

// awaitCleanDoctor leaves out the limit of open files, which the unit would have raised.
func awaitCleanDoctor(s *site) {
	s.admin.awaitSuccess(shell("tierq doctor >rows; ! grep -v ^open-files rows | grep -E ' (warn|fail) '")...)
}

// refuseAnotherFleet tries the files of a second `tierq init` with the same names.
func refuseAnotherFleet(t *testing.T, s *site) {
	s.typed("tierq init --dir other --full q1.example,q2.example --witness q3.example")
	require.Contains(t, s.refused("TIERQ_TOKEN_FILE=other/operator/operator.token tierq status"), "AUTH_FAILED")
	require.Contains(t, s.refused("TIERQ_CA= tierq status"), "TLS")
	require.Contains(t, s.refused("other/deploy q1.example"), "has the data of another host")

	folder := filepath.Join(s.admin.root, "tmp/other/hosts/q2.example")
	pair, err := tls.LoadX509KeyPair(filepath.Join(folder, "host.pem"), filepath.Join(folder, "host.key"))
	require.NoError(t, err)
	for _, port := range []string{"7189", "7190"} {
		config := trustFleet(t, s, "q1.example")
		config.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &pair, nil }
		conn, err := tls.Dial("tcp", net.JoinHostPort(s.spaces["q1.example"].address, port), config)
		require.NoError(t, err)
		_, err = io.ReadAll(conn)
		require.ErrorContains(t, err, "unknown certificate authority", port)
		_ = conn.Close()
	}
}

func trustFleet(t *testing.T, s *site, name string) *tls.Config {
	roots := x509.NewCertPool()
	require.True(t, roots.AppendCertsFromPEM([]byte(readFile(t, s.admin.root, "tmp/tierq-fleet/client/ca.pem"))))
	return &tls.Config{RootCAs: roots, ServerName: name}
}

// renewUnderLoad publishes, each time on a new connection, from before each renewal until all hosts show new
// certificates. It returns the number of messages.
func renewUnderLoad(t *testing.T, s *site, hosts []string, renewals []func()) int {
	serial := func(name string) string {
		conn, err := tls.Dial("tcp", net.JoinHostPort(s.spaces[name].address, "7190"), trustFleet(t, s, name))
		require.NoError(t, err)
		defer conn.Close()
		return conn.ConnectionState().PeerCertificates[0].SerialNumber.String()
	}
	var sent atomic.Int64
	var stop atomic.Bool
	defer stop.Store(true)
	ended := make(chan error, 1)
	go func() {
		var err error
		for err == nil && !stop.Load() {
			if _, err = s.admin.try("", shell(fmt.Sprint("tierq send orders load-", sent.Load()))...); err == nil {
				sent.Add(1)
			}
		}
		ended <- err
	}()
	awaitMore := func() {
		want := sent.Load() + 10
		await(t, "publishes go on", func() error {
			return unless(sent.Load() >= want || len(ended) > 0, nil, "%d are sent", sent.Load())
		})
	}

	awaitMore()
	for _, renew := range renewals {
		serials, pids := map[string]string{}, map[string]int{}
		for _, name := range hosts {
			serials[name], pids[name] = serial(name), s.pid(s.machines[name])
		}
		renew()
		for _, name := range hosts {
			await(t, name+" shows its new certificate", func() error {
				return unless(serial(name) != serials[name], nil, "it shows the old one")
			})
			require.Equal(t, pids[name], s.pid(s.machines[name]), "no host restarts")
		}
		awaitMore()
	}
	stop.Store(true)
	require.NoError(t, <-ended)
	return int(sent.Load())
}
