//go:build linux && examples

package examples

import (
	"context"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/host/freeport"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/certs"
	"github.com/tierq/tierq/queue/certs/certstest"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/queue/code"
	"github.com/tierq/tierq/test/internal/rig"
)

// The default is below the 12 s that a client needs to give up on silent streams, and leaves room for a busy machine.
var firstPublish = flag.Duration("first-publish", 10*time.Second,
	"bound on the first publish to a partition behind a proxy; 1s on a calm machine")

const proxiedPartitions = 6

// proxy is a running proxy in front of a fleet.
type proxy struct {
	balanced
	ca string // empty: no TLS
}

// TestProxies runs the shipped configuration files, with only their addresses and paths replaced.
func TestProxies(t *testing.T) {
	f := rig.LayFleet(t, 2, 1)
	for _, h := range f.Hosts {
		text := regexp.MustCompile(`api: [^}]+`).ReplaceAllString(f.YAML(h), "api: none")
		if h.API != "" {
			text += "listen: {api: " + h.API + "}\n"
		}
		require.NoError(t, os.WriteFile(h.Config, []byte(text), 0o600))
	}
	f.StartAll()
	for name, start := range map[string]func(*proxy){
		"haproxy":          (*proxy).haproxy,
		"traefik":          (*proxy).traefik,
		"nginx-grpc_pass":  func(p *proxy) { p.nginx("nginx-grpc.conf") },
		"nginx-proxy_pass": func(p *proxy) { p.nginx("nginx-http.conf") },
		// With nginx's defaults, neither an upgrade nor a stream passes.
		"nginx-bare": func(p *proxy) { p.nginx("nginx-http.conf", "proxy_", "client_max") },
	} {
		t.Run(name, func(t *testing.T) {
			p := startProxy(t, f, start)
			p.checkClient(name + "-go")
			p.checkCommands(name + "-cli")
			p.checkPlainHTTP(name + "-cli")
		})
	}
	t.Run("nginx's limit on bodies", func(t *testing.T) {
		p := startProxy(t, f, func(p *proxy) { p.nginx("nginx-grpc.conf", "client_max") })
		p.createQueue("large")
		_, err := p.client().Publish(t.Context(), "large", client.Message{Body: make([]byte, 1<<20)})
		require.ErrorContains(t, err, "HTTP 413")
		require.Equal(t, code.TooLarge, code.Of(err).Code, "%v", err)
		require.Equal(t, code.EffectNone, code.Of(err).Effect)

		r := rig.CLI(t, rig.CLITime, nil, "queue", "create", "plain", "--addr", p.addr)
		require.Contains(t, r.Stderr, "it expects TLS: name the CA's file with --ca")
	})
}

func startProxy(t *testing.T, f *rig.Fleet, start func(*proxy)) *proxy {
	own := *f
	own.T, own.Dir = t, t.TempDir()
	p := &proxy{balanced: balanced{Fleet: &own, addr: freeport.For(t), admin: own.Client(client.Options{})}}
	start(p)
	rig.Eventually(t, exampleWithin, "the proxy serves", func() error { // Traefik listens before it has its routes.
		_, err := p.client().ListQueues(t.Context(), "")
		return err
	})
	return p
}

// client returns a client with the default options.
func (p *proxy) client() *client.Client {
	o := client.Options{Addrs: []string{p.addr}}
	var err error
	if p.ca != "" {
		o.TLS, err = certs.Open(certs.Options{Files: certs.Files{CA: p.ca}})
		require.NoError(p.T, err)
	}
	c, err := client.New(o)
	require.NoError(p.T, err)
	p.T.Cleanup(func() { _ = c.Close(context.Background()) })
	return c
}

// install copies an example into the test's directory, and returns its path. The pairs are further replacements.
func (p *proxy) install(name string, pairs ...string) string {
	raw, err := os.ReadFile(filepath.Join(examplesDir, name))
	require.NoError(p.T, err)
	pairs = append(pairs, "10.0.0.1:7188", p.Hosts[0].API, "10.0.0.2:7188", p.Hosts[1].API)
	path := filepath.Join(p.Dir, name)
	require.NoError(p.T, os.WriteFile(path, []byte(strings.NewReplacer(pairs...).Replace(string(raw))), 0o600))
	return path
}

// certify makes the proxy's certificate, and returns the replacements for its paths below dir.
func (p *proxy) certify(dir string) []string {
	cert, key, ca := certstest.NewCA(p.T, "proxy").Files(p.Dir, time.Hour, "127.0.0.1")
	p.ca = ca
	return []string{dir + "/tls/tierq.crt", cert, dir + "/tls/tierq.key", key}
}

func (p *proxy) traefik() {
	routes := p.install("traefik-routes.yml", p.certify("/etc/traefik")...)
	static := p.install("traefik.yml", ":443", p.addr, "/etc/traefik/traefik-routes.yml", routes)
	p.launch("traefik", exec.Command("traefik", "--configFile="+static))
}

// nginx starts nginx with an example, but without the directives that begin with a prefix. proxy_pass stays.
func (p *proxy) nginx(name string, without ...string) {
	pairs := append(p.certify("/etc/nginx"), "listen 443", "listen "+p.addr, "proxy_pass", "proxy_pass")
	for _, prefix := range without {
		pairs = append(pairs, prefix, "# "+prefix)
	}
	text := "daemon off; master_process off; pid nginx.pid; events {}\nhttp { access_log off;\n"
	for _, kind := range []string{"client_body", "proxy", "fastcgi", "uwsgi", "scgi"} {
		text += kind + "_temp_path " + kind + ";\n"
	}
	main := filepath.Join(p.Dir, "nginx.conf")
	require.NoError(p.T, os.WriteFile(main, []byte(text+"include "+p.install(name, pairs...)+"; }\n"), 0o600))
	p.launch("nginx", exec.Command("nginx", "-p", p.Dir, "-c", main, "-e", "stderr"))
}

// createQueue returns once each partition has a leader, so that the times are those of the proxy.
func (p *proxy) createQueue(name string) {
	_, err := p.admin.CreateQueue(p.T.Context(), &tierqv1.CreateQueueRequest{Name: name, Partitions: proxiedPartitions})
	require.NoError(p.T, err)
	p.CreateGroup(p.admin, &tierqv1.CreateGroupRequest{Queue: name, Name: "g"})
	awaitAllCopies(p.Fleet, name)
}

// timeEach runs the first publish to each partition.
func (p *proxy) timeEach(who string, publish func(partition uint32)) {
	var took []time.Duration
	for partition := range uint32(proxiedPartitions) {
		began := time.Now()
		publish(partition)
		took = append(took, time.Since(began).Round(time.Millisecond))
	}
	p.T.Logf("%s: the first publish to each partition took %v", who, took)
	require.Less(p.T, slices.Max(took), *firstPublish)
}

func (p *proxy) awaitAcked(queue string, n uint64) {
	p.awaitGroup(queue, "g", "each message is stored once, and acked",
		func(g *tierqv1.Group) bool { return g.Unfinished == 0 && g.Acked == n })
}

func (p *proxy) checkClient(queue string) {
	t, c := p.T, p.client()
	p.createQueue(queue)
	p.timeEach("Go", func(partition uint32) {
		stored, err := c.PublishWith(t.Context(), queue, client.PublishOptions{Partition: &partition}, client.Message{})
		require.NoError(t, err)
		require.Equal(t, partition, stored[0].Partition)
		require.False(t, stored[0].Duplicate, "no try was given up")
	})
	// Together these exceed nginx's default limit on a body, and so on a stream.
	const more = 40
	for range more {
		stored, err := c.Publish(t.Context(), queue, client.Message{Body: make([]byte, 64<<10)})
		require.NoError(t, err)
		require.False(t, stored[0].Duplicate)
	}

	ctx, stop := context.WithCancel(t.Context())
	began, ended := time.Now(), make(chan error, 1)
	go func() {
		ack := func(context.Context, *client.Delivery) error { return nil }
		ended <- c.Consume(ctx, queue, "g", ack, client.ConsumeOptions{Wait: 200 * time.Millisecond})
	}()
	p.awaitAcked(queue, proxiedPartitions+more)
	t.Logf("Go: consuming took %v", time.Since(began).Round(time.Millisecond))
	stop()
	if err := <-ended; err != nil {
		require.ErrorIs(t, err, context.Canceled)
	}
}

func (p *proxy) checkCommands(queue string) {
	tierq := func(args ...string) string {
		r := rig.CLI(p.T, rig.CLITime, nil, append(args, "--addr", p.addr, "--ca="+p.ca)...)
		require.Zero(p.T, r.Exit, "tierq %v: %s", args, r.Stderr)
		return r.Stdout
	}
	p.createQueue(queue)
	tierq("status")
	p.timeEach("tierq", func(partition uint32) { tierq("send", queue, "hello", "--partition", fmt.Sprint(partition)) })
	got := tierq("receive", queue, "--group", "g", "--follow", "--max", fmt.Sprint(proxiedPartitions), "--ack")
	require.Equal(p.T, proxiedPartitions, strings.Count(got, "hello"))
	p.awaitAcked(queue, proxiedPartitions)
}

// checkPlainHTTP uses HTTP/1.1, as curl, fetch and the packages for Python and TypeScript do.
func (p *proxy) checkPlainHTTP(queue string) {
	curl := "curl -sS --noproxy '*' --http1.1 http://" + p.addr
	if p.ca != "" {
		curl = `curl -sS --noproxy '*' --http1.1 --cacert "$CA" https://` + p.addr
	}
	require.Contains(p.T, shell(p.T, ".", curl+"/v1/queues/"+queue+"/messages -d hi", "CA="+p.ca), `"duplicate":false`)
	receive := `/tierq.v1.GroupService/Receive -H 'Content-Type: application/json' -d '{"queue":"` + queue +
		`","group":"g","forward":true,"waitMs":20000}'`
	require.Contains(p.T, shell(p.T, ".", curl+receive, "CA="+p.ca), `"aGk="`)
}
